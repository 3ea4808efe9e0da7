//! Reads everything from the host that is recorded.

use std::fs;
use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use qb_model::ids::Digest;
use sha2::{Digest as _, Sha256};

use crate::host::programs::{Call, Program, SystemProgram};
use crate::host::{Host, links};
use crate::lifecycle::cleanup::files::{disk, entries, read};
use crate::lifecycle::cleanup::places;
use crate::lifecycle::cleanup::places::UNITS;
use crate::lifecycle::cleanup::processes;
use crate::lifecycle::cleanup::record::mounts;
use crate::lifecycle::cleanup::record::mounts::{MOUNTS_BYTES, Mount};
use crate::lifecycle::cleanup::record::{Kind, Record};
use crate::machine::facts::kernel::sysctl;
use crate::network;
use crate::network::kernel::{Kernel, Link, Route};
use crate::network::on_host::read_tables;
use crate::network::tables;
use crate::service::progress::StepError;

/// Bytes of a unit file.
const FILE_BYTES: u64 = 256 * 1024;
/// Bytes of the list of modules.
const MODULES_BYTES: u64 = 4 << 20;
/// Levels of systemd's configuration: `NAME.service.d/FILE`, `NAME.target.wants/LINK`.
const UNIT_DEPTH: usize = 3;
/// Most unit files: far more than a host has.
const UNIT_FILES: usize = 16_384;

/// The current state of the host.
pub(crate) async fn collect(host: &Host) -> Result<Record, StepError> {
    let mut record = Record::new();
    links(&mut record).await?;
    filters(host, &mut record).await?;
    let root = host.root.path();
    files(root, &mut record)?;
    let (mounts, names) = (mounted(root)?.into_iter(), MountNames::of(root));
    let mounts = mounts.filter_map(|m| Some((names.of_mount(&m)?.display().to_string(), m.kind)));
    record.put(Kind::Mount, mounts, |point, _| places::is_our_mount(Path::new(point)));
    let found = processes::find(root, host.dir.path())?.into_iter();
    record.put(Kind::Process, found.map(|p| (p.pid.to_string(), p.program)), |_, _| true);
    record.put(Kind::Module, modules(root)?, |_, _| false);
    Ok(record)
}

/// The part that is read from files: kernel settings, units, paths.
pub(crate) fn files(root: &Path, record: &mut Record) -> Result<(), StepError> {
    record.put(Kind::Sysctl, sysctls(root), |_, _| true);
    record.put(Kind::Unit, units(root)?, |name, _| places::is_our_unit(name));
    record.put(Kind::Path, paths(root, places::all())?, |_, _| true);
    Ok(())
}

/// Network links with their addresses and routes.
pub(crate) async fn links(record: &mut Record) -> Result<(), StepError> {
    let kernel = Kernel::connect()?;
    let links = kernel.links().await?;
    let name = |index: Option<u32>| {
        let link = links.iter().find(|link| Some(link.index) == index);
        link.map_or_else(|| "none".to_owned(), |link| link.name.clone())
    };
    let one = |link: &Link| {
        let master = link.master.map(|index| format!(" of {}", name(Some(index)))).unwrap_or_default();
        (link.name.clone(), format!("{}{master}", link.kind))
    };
    record.put(Kind::Link, links.iter().map(one), places::is_our_link);
    // Link-local addresses come and go with their link.
    let addresses = kernel.addresses().await?.into_iter().filter(|(_, address, _)| match address {
        IpAddr::V4(_) => true,
        IpAddr::V6(address) => !address.is_unicast_link_local(),
    });
    let addresses = addresses.map(|(link, address, bits)| (format!("{address}/{bits}"), name(Some(link))));
    record.put(Kind::Address, addresses, |_, link| places::is_our_link(link, ""));
    let routes = kernel.routes().await?;
    let routes = routes.iter().filter(|route| {
        let own = |address: IpAddr| matches!(address, IpAddr::V6(address) if address.is_unicast_link_local());
        !own(route.to.0)
    });
    let routes =
        routes.map(|route| (route_name(route, &links), is_our_route(route, &name(route.link)).to_string()));
    record.put(Kind::Route, routes, |_, ours| ours == "true");
    Ok(())
}

/// The name of a route in a record.
pub(crate) fn route_name(route: &Route, links: &[Link]) -> String {
    let link = links.iter().find(|link| Some(link.index) == route.link).map_or("none", |link| &link.name);
    let via = route.via.map(|via| format!(" via {via}")).unwrap_or_default();
    format!("{}/{}{via} dev {link}", route.to.0, route.to.1)
}

/// Whether a route belongs to a cluster: by its mark or its link. The cluster's networks may be unknown by now.
fn is_our_route(route: &Route, link: &str) -> bool {
    route.ours || places::is_our_link(link, "")
}

/// Chains and rules of the host's firewall.
pub(crate) async fn filters(host: &Host, record: &mut Record) -> Result<(), StepError> {
    let (mut chains, mut rules) = (Vec::new(), Vec::new());
    for filter in network::on_host::filters(host) {
        let family = filter.name;
        let tables = read_tables(host, filter.save).await?;
        for table in &tables {
            let ours = table.ours().into_iter();
            chains.extend(ours.map(|chain| (format!("{family} {}", table.name_of(chain)), String::new())));
            for jump in table.jumps() {
                let name = table.name_of_rule(jump);
                chains.push((format!("{family} {name}"), "leads to one".to_owned()));
            }
        }
        rules.push((family.to_owned(), tables::foreign(&tables)));
    }
    record.put(Kind::Chain, chains, |_, _| true);
    record.put(Kind::Rules, rules, |_, _| true);
    record.put(Kind::Table, nft_tables(host).await?, |name, _| places::is_our_table(name));
    Ok(())
}

/// Names of nftables' tables, if the host has the program `nft`. Tables that iptables uses are recorded by their
/// rules.
pub(crate) async fn nft_tables(host: &Host) -> Result<Vec<(String, String)>, StepError> {
    let nft = Call::new(Program::System(SystemProgram::Nft), ["list", "tables"]);
    if !["usr/sbin/nft", "sbin/nft"].iter().any(|path| host.root.path().join(path).is_file()) {
        return Ok(Vec::new());
    }
    let output = host.programs.run(nft).await?;
    // On a kernel without nftables the command fails: there are no tables.
    let printed = if output.is_ok() { output.stdout } else { Vec::new() };
    let text = String::from_utf8_lossy(&printed).into_owned();
    let tables = text.lines().filter_map(|line| line.trim().strip_prefix("table ").map(str::to_owned));
    Ok(tables.map(|table| (table, String::new())).collect())
}

fn sysctls(root: &Path) -> Vec<(String, String)> {
    let value = |key: &str| sysctl(root, key).map(|value| (key.to_owned(), value));
    places::SYSCTLS.iter().filter_map(|key| value(key)).collect()
}

/// Unit files below `/etc/systemd/system`.
fn units(root: &Path) -> Result<Vec<(String, String)>, StepError> {
    let top = root.join(UNITS);
    let (mut all, mut todo) = (Vec::new(), vec![(top.clone(), 0)]);
    while let Some((dir, depth)) = todo.pop() {
        for path in entries(&dir)? {
            let name = path.strip_prefix(&top).unwrap_or(&path).display().to_string();
            let Ok(meta) = fs::symlink_metadata(&path) else { continue };
            if meta.is_dir() && depth + 1 < UNIT_DEPTH {
                todo.push((path, depth + 1));
                all.push((name, "folder".to_owned()));
            } else if meta.is_symlink() {
                let to = fs::read_link(&path).map_err(disk(&path))?;
                all.push((name, format!("-> {}", to.display())));
            } else if meta.is_file() {
                let digest = read(&path, FILE_BYTES).map(|bytes| Digest(Sha256::digest(bytes).into()));
                all.push((name, digest.map_or_else(|e| e.to_string(), |digest| digest.to_string())));
            }
            if all.len() > UNIT_FILES {
                return Err(StepError::new(
                    format!("/{UNITS} has more than {UNIT_FILES} entries"),
                    "find out what created them; the step runs again by itself",
                ));
            }
        }
    }
    Ok(all)
}

/// Paths in a place below the root, sorted; none if it does not exist, or is behind a link that is not followed.
pub(crate) fn entries_of(root: &Path, place: &str) -> Result<Vec<PathBuf>, StepError> {
    match links::resolve(root, place) {
        Ok(_) => entries(&root.join(place)),
        Err(error) => {
            eprintln!("the contents of /{place} are left alone, because {error}");
            Ok(Vec::new())
        }
    }
}

/// Those of these paths that exist, with the names inside some of them.
pub(super) fn paths(
    root: &Path,
    wanted: impl Iterator<Item = &'static str>,
) -> Result<Vec<(String, String)>, StepError> {
    let mut all = Vec::new();
    for place in wanted {
        let top = root.join(place);
        let listed = if places::is_listed(place) { entries_of(root, place)? } else { Vec::new() };
        for path in std::iter::once(top).chain(listed) {
            let Ok(meta) = fs::symlink_metadata(&path) else { continue };
            let kind = match meta.file_type() {
                kind if kind.is_dir() => "folder",
                kind if kind.is_symlink() => "link",
                _ => "file",
            };
            all.push((path.strip_prefix(root).unwrap_or(&path).display().to_string(), kind.to_owned()));
        }
    }
    Ok(all)
}

/// The names of mounts in a record. The kernel lists a pod's volumes where they really are, which may be behind a link.
pub(crate) struct MountNames<'a> {
    root: &'a Path,
    /// The real and the usual path of each directory below which a cluster mounts.
    places: [(PathBuf, &'static str); 3],
}

impl<'a> MountNames<'a> {
    pub(crate) fn of(root: &'a Path) -> Self {
        let all = ["/var/lib/kubelet/pods", "/var/lib/kubelet/plugins", "/var/lib/qb/containerd/tmpmounts"];
        Self { root, places: all.map(|place| (links::real(root, place), place)) }
    }

    /// The mount point as on a host without links; none if it is outside the root.
    pub(crate) fn of_mount(&self, mount: &Mount) -> Option<PathBuf> {
        let point = mount.below(self.root)?;
        let usual = self.places.iter().find_map(|(real, usual)| {
            let rest = point.strip_prefix(real).ok().filter(|_| point != *real)?;
            Some(Path::new(usual).join(rest))
        });
        Some(usual.unwrap_or(point))
    }
}

/// All mounts.
pub(crate) fn mounted(root: &Path) -> Result<Vec<Mount>, StepError> {
    let path = root.join("proc/self/mountinfo");
    let bytes = read(&path, MOUNTS_BYTES).map_err(disk(&path))?;
    mounts::parse(&String::from_utf8_lossy(&bytes)).ok_or_else(|| {
        StepError::new("the list of mounts cannot be parsed", "check /proc/self/mountinfo on this host")
    })
}

fn modules(root: &Path) -> Result<Vec<(String, String)>, StepError> {
    let path = root.join("proc/modules");
    let text = match read(&path, MODULES_BYTES) {
        Ok(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
        // The kernel has no modules.
        Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
        Err(error) => return Err(disk(&path)(error)),
    };
    let names = text.lines().filter_map(|line| line.split(' ').next());
    Ok(names.map(|name| (name.to_owned(), String::new())).collect())
}
