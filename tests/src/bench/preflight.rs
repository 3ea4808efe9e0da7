//! Preflight of many nodes on one machine: each has a network of its own on one bridge, holds twelve ports and
//! asks those of all others, by the agent's own functions (`agent/exec/examples/qb-prober.rs`). Beside it nmap,
//! once from every network at the same time. Needs root.

use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use qb_model::NodeId;
use qb_model::action::NodeRole;
use qb_model::facts::Facts;
use qb_model::preflight::{Aim, HostCheck, Matrix, Port, Proto, Requirements, Row, judge};
use serde_json::json;

use super::{cores, idle, ms, print};
use crate::lab::system::{self, tool};
use crate::segment::{NET, Segment};

/// Ports of a node: those of a control plane node, and what is often beside them.
const TCP: [u16; 10] = [2379, 2380, 6443, 7443, 7444, 9100, 10250, 10256, 10257, 10259];
const UDP: [u16; 2] = [4789, 8472];
/// Of so many ports one is dropped, where faults are asked for.
const DROPPED: usize = 20;
/// How long nmap may take.
const NMAP: Duration = Duration::from_secs(300);

/// One node.
struct Prober {
    child: Child,
    input: Option<ChildStdin>,
    output: BufReader<ChildStdout>,
}

impl Drop for Prober {
    fn drop(&mut self) {
        // It ends with its input.
        drop(self.input.take());
        let _ = self.child.wait();
    }
}

impl Prober {
    fn start(program: &Path, own: usize, nodes: &str) -> Result<Self> {
        let list = |ports: &[u16]| ports.iter().map(u16::to_string).collect::<Vec<_>>().join(",");
        let mut child = Command::new(program)
            .args(["--nodes", nodes, "--own", &own.to_string()])
            .args(["--tcp", &list(&TCP), "--udp", &list(&UDP)])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .with_context(|| format!("cannot start {}", program.display()))?;
        let input = child.stdin.take();
        let output = BufReader::new(child.stdout.take().context("it has an output")?);
        let mut prober = Self { child, input, output };
        ensure!(prober.line()?.trim() == "ready", "a prober does not get ready");
        Ok(prober)
    }

    fn line(&mut self) -> Result<String> {
        let mut line = String::new();
        self.output.read_line(&mut line)?;
        ensure!(!line.is_empty(), "a prober ended");
        Ok(line)
    }

    /// Nanoseconds of processor that its threads have used.
    fn worked(&self) -> Result<u64> {
        Ok(idle::scheduled(self.child.id())?.nanoseconds)
    }

    /// Bytes that went over its card, both ways.
    fn carried(&self) -> Result<u64> {
        let text = std::fs::read_to_string(format!("/proc/{}/net/dev", self.child.id()))?;
        let card =
            text.lines().find_map(|line| line.trim().strip_prefix("eth0:")).context("it has a card")?;
        let fields: Vec<u64> = card.split_whitespace().filter_map(|field| field.parse().ok()).collect();
        Ok(fields.first().copied().unwrap_or_default() + fields.get(8).copied().unwrap_or_default())
    }
}

/// The ports that a node's network drops, where faults are asked for: each `DROPPED`th of all.
fn dropped(place: usize) -> BTreeSet<(Proto, u16)> {
    let all = TCP.map(|port| (Proto::Tcp, port)).into_iter().chain(UDP.map(|port| (Proto::Udp, port)));
    let ports =
        all.enumerate().filter(|(at, _)| (place * (TCP.len() + UDP.len()) + at).is_multiple_of(DROPPED));
    ports.map(|(_, port)| port).collect()
}

fn firewall(ports: &BTreeSet<(Proto, u16)>) -> String {
    let rule = |(proto, port): &(Proto, u16)| {
        let proto = if *proto == Proto::Tcp { "tcp" } else { "udp" };
        format!("add rule inet faults input {proto} dport {port} drop\n")
    };
    let rules: String = ports.iter().map(rule).collect();
    format!(
        "add table inet faults\nadd chain inet faults input {{ type filter hook input priority 0; }}\n{rules}"
    )
}

struct Bench {
    segment: Segment,
    addresses: Vec<Ipv4Addr>,
    probers: Vec<Prober>,
}

impl Bench {
    fn new(program: &Path, nodes: u8) -> Result<Self> {
        let segment = Segment::join(nodes)?;
        let [a, b, c] = NET;
        let addresses: Vec<Ipv4Addr> = (0..nodes).map(|n| Ipv4Addr::new(a, b, c, 11 + n)).collect();
        let list = addresses.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
        let mut probers = Vec::new();
        for (own, machine) in (1..=nodes).enumerate() {
            probers.push(segment.on(machine, || Prober::start(program, own, &list))?);
        }
        Ok(Self { segment, addresses, probers })
    }

    fn hosts(&self) -> Vec<HostCheck> {
        let host = |(place, address): (usize, &Ipv4Addr)| {
            let facts = Facts {
                host: format!("n{place}").parse().ok()?,
                addresses: vec![address.to_string()],
                cores: 1,
                memory_bytes: 1,
                disk_bytes: 1,
                disk_free_bytes: 1,
                os: String::new(),
                kernel: String::new(),
                arch: String::new(),
                agent: String::new(),
                zone: String::new(),
            };
            let mut node = [0; 32];
            node[0] = place as u8;
            Some(HostCheck {
                node: NodeId(node),
                host: facts.host.clone(),
                role: NodeRole::Worker,
                facts: Some(facts),
                survey: None,
                ports: ports(),
                busy: Vec::new(),
                serving: false,
            })
        };
        self.addresses.iter().enumerate().filter_map(host).collect()
    }

    /// Everybody asks everybody: from the first word until the findings are there.
    fn measure(&mut self, faults: bool) -> Result<()> {
        let sum = |what: fn(&Prober) -> Result<u64>, probers: &[Prober]| {
            probers.iter().map(what).sum::<Result<u64>>()
        };
        let before = (sum(Prober::worked, &self.probers)?, sum(Prober::carried, &self.probers)?);
        let pids: Vec<u32> = self.probers.iter().map(|prober| prober.child.id()).collect();
        let ticks = (idle::ticks(&pids)?, idle::kernel_ticks(&pids)?);
        let begun = Instant::now();
        for prober in &mut self.probers {
            prober.input.as_mut().context("it has an input")?.write_all(b"\n")?;
        }
        let hosts = self.hosts();
        let mut matrix = Matrix::new(hosts.len());
        for (from, prober) in self.probers.iter_mut().enumerate() {
            let row: Row = serde_json::from_str(&prober.line()?)?;
            matrix.take(from, row, &hosts, &str::to_owned).map_err(anyhow::Error::msg)?;
        }
        let answered = begun.elapsed();
        let needs =
            |_| Requirements { cores: 1, memory_bytes: 1, disk_free_bytes: 1, ports: ports(), real: false };
        let aim = Aim {
            needs: &needs,
            version: None,
            settings: None,
            zones: &[],
            dark_relays: &[],
            architectures: &[],
        };
        let found = judge(&hosts, &matrix, &aim);
        let complete = begun.elapsed();
        let after = (sum(Prober::worked, &self.probers)?, sum(Prober::carried, &self.probers)?);
        let ticks = (idle::ticks(&pids)? - ticks.0, idle::kernel_ticks(&pids)? - ticks.1);
        let nodes = hosts.len();
        let made = if faults { (0..nodes).map(|place| dropped(place).len()).sum() } else { 0 };
        print(
            "preflight",
            &json!({
                "nodes": nodes,
                "ports": TCP.len() + UDP.len(),
                "probes": matrix.answered(),
                "faults": made,
                "findings": found.len(),
                "complete_ms": ms(complete),
                "judged_in_ms": ms(complete - answered),
                "cpu_ms_a_node": (after.0 - before.0) as f64 / nodes as f64 / 1e6,
                "kernel_percent": (ticks.1 * 100).checked_div(ticks.0),
                "bytes_a_node": (after.1 - before.1) / nodes as u64,
                "cores": cores(),
            }),
        )
    }

    /// The same question to nmap, from every network at once, about the very same ports.
    fn nmap(&self, faults: bool) -> Result<()> {
        let list = |ports: &[u16]| ports.iter().map(u16::to_string).collect::<Vec<_>>().join(",");
        let asked = format!("T:{},U:{}", list(&TCP), list(&UDP));
        let begun = Instant::now();
        let mut runs = Vec::new();
        for machine in 1..=self.addresses.len() as u8 {
            let others =
                self.addresses.iter().enumerate().filter(|(place, _)| place + 1 != usize::from(machine));
            let mut command = system::program("nmap");
            command.args(["-n", "-Pn", "-T5", "--max-retries", "2", "-sT", "-sU", "-p", &asked, "-oG", "-"]);
            command.args(others.map(|(_, address)| address.to_string()));
            command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
            runs.push(self.segment.on(machine, || command.spawn().context("cannot start nmap"))?);
        }
        let mut ended = 0;
        while ended < runs.len() && begun.elapsed() < NMAP {
            std::thread::sleep(Duration::from_millis(5));
            ended = 0;
            for run in &mut runs {
                ended += usize::from(run.try_wait()?.is_some());
            }
        }
        let took = begun.elapsed();
        for run in &mut runs {
            let _ = run.kill();
            run.wait()?;
        }
        let (nodes, late) = (runs.len(), runs.len() - ended);
        print(
            "preflight_nmap",
            &json!({ "nodes": nodes, "faults": faults, "complete_ms": ms(took), "not_through": late }),
        )
    }
}

fn ports() -> Vec<Port> {
    let port = |proto| move |port: &u16| Port { proto, port: *port, service: "node".to_owned() };
    TCP.iter().map(port(Proto::Tcp)).chain(UDP.iter().map(port(Proto::Udp))).collect()
}

/// Measures sites of these sizes, each `rounds` times without faults and with one port in twenty dropped.
///
/// # Errors
/// This is not root, or a program is missing.
pub fn run(sizes: &[u8], rounds: u32, nmap: bool) -> Result<()> {
    let own = std::env::current_exe().context("cannot find this program's own file")?;
    let program = own.with_file_name("examples").join("qb-prober");
    ensure!(program.is_file(), "{} is missing: just bench preflight builds it", program.display());
    for nodes in sizes {
        let mut bench = Bench::new(&program, *nodes)?;
        for faults in [false, true] {
            if faults {
                for machine in 1..=*nodes {
                    let rules = firewall(&dropped(usize::from(machine) - 1));
                    bench.segment.on(machine, || tool("nft", ["-f", "-"], &rules).map(drop))?;
                }
            }
            for _ in 0..rounds {
                bench.measure(faults)?;
            }
            if nmap {
                bench.nmap(faults)?;
            }
        }
    }
    Ok(())
}
