//! `qb-bench`: figures of a whole site.

use std::process::ExitCode;
use std::time::Duration;

use clap::{Parser, Subcommand};
use qb_tests::bench::{self};

/// Played sites share one heap, in which the C library's allocator gets slow. A real site has its own.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Makes sites of five agents, measures, removes them; one JSON line a figure on stdout
///
/// Measures the programs beside it, or those in QB_BIN_DIR.
#[derive(Parser)]
#[command(name = "qb-bench", version, args_conflicts_with_subcommands = true)]
struct Options {
    /// Sites that are made for the figures of admission; four nodes each
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    sites: u32,
    /// Times that the leader is killed
    #[arg(long, value_name = "N", default_value_t = 10)]
    kills: u32,
    /// Measure builds too, in a copy of the sources; takes minutes
    #[arg(long)]
    builds: bool,
    /// Measure instead how soon 30 agents know that one of them is gone; so many times for each kind of loss
    #[arg(long, value_name = "N", conflicts_with_all = ["lab", "kubernetes"], value_parser = clap::value_parser!(u32).range(1..=1000))]
    gone: Option<u32>,
    /// Measure packages on hosts of the laboratory instead, as root
    #[arg(long)]
    lab: bool,
    /// Measure how a large bundle comes to eight hosts of the laboratory instead, as root
    #[arg(long, conflicts_with = "lab")]
    bundles: bool,
    /// Measure real Kubernetes on hosts of the laboratory instead, as root; so often for each kind of loss, or 0 for no losses
    #[arg(long, value_name = "N", conflicts_with_all = ["lab", "bundles"], value_parser = clap::value_parser!(u32).range(..=100))]
    kubernetes: Option<u32>,
    #[command(subcommand)]
    only: Option<Only>,
}

#[derive(Subcommand)]
enum Only {
    /// Measures what age costs instead: commands, pages, voters and the relay of an old history beside a young one
    Age {
        /// The young history: an age, or the absolute path of a folder that qb-age made
        #[arg(long, value_name = "AGE", default_value = "30d")]
        young: String,
        /// The old history
        #[arg(long, value_name = "AGE", default_value = "10y")]
        old: String,
        /// Runs of each kind
        #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u8).range(1..=15))]
        rounds: u8,
        /// Measure only one of the two
        #[arg(long, value_parser = ["site", "fleet"])]
        only: Option<String>,
    },
    /// Measures fleets behind two instances of a relay instead: one order to all sites, the views, and bytes at rest
    Fleet {
        /// Sites; several sizes by commas
        #[arg(long, value_name = "N,N", value_delimiter = ',', default_value = "200,2000", value_parser = clap::value_parser!(u16).range(2..=5_000))]
        sites: Vec<u16>,
        /// Runs of each kind
        #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=100))]
        rounds: u8,
        /// Seconds for which bytes at rest are counted; sites report every 600. 0 leaves that out
        #[arg(long, value_name = "S", default_value_t = 600)]
        rest: u64,
    },
    /// Measures only how soon a silent leader is replaced, and elections while 25 % of the packets are lost; as root
    Leader {
        /// Times that a leader is stopped, and that its cable is pulled
        #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
        rounds: u32,
        /// Seconds for which packets are lost
        #[arg(long, value_name = "S", default_value_t = 40, value_parser = clap::value_parser!(u64).range(1..=86_400))]
        seconds: u64,
    },
    /// Measures only the portal's pages and forms, with 5 and with 1,000 nodes
    Portal,
    /// Measures preflight between many nodes instead, each in a network of its own, beside nmap; as root
    Preflight {
        /// Nodes; several sizes by commas
        #[arg(long, value_name = "N,N", value_delimiter = ',', default_value = "10,30,100", value_parser = clap::value_parser!(u8).range(2..=200))]
        nodes: Vec<u8>,
        /// Runs of each kind
        #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=1000))]
        rounds: u32,
        /// Leave nmap out, which takes minutes
        #[arg(long)]
        alone: bool,
    },
    /// Measures a release of Kubernetes from its publishers to the first pod instead, beside curl, skopeo and kubeadm; as root
    Release {
        /// Runs of each kind
        #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
        rounds: u32,
    },
    /// Measures a relay instead: intents beside nats-server, idle links, and their return after a restart
    Relay {
        /// Links, two for each site; fewer if a process may not open so many files
        #[arg(long, value_name = "N", default_value_t = 20_000, value_parser = clap::value_parser!(u16).range(2..=26_000))]
        links: u16,
        /// Rounds of intents
        #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=100))]
        rounds: u32,
    },
    /// Measures what people wait for on real Kubernetes instead, beside scripts of kubeadm and kubectl; as root
    Waits {
        /// Figures to measure; all if none is named
        #[arg(value_name = "FIGURE")]
        figures: Vec<String>,
        /// Runs of each kind
        #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
        rounds: u32,
    },
    /// Measures what sites at rest send and write instead, beside a release in QB_RELEASES
    Rest {
        /// Agents; several sizes by commas
        #[arg(long, value_name = "N,N", value_delimiter = ',', default_value = "10,60,100", value_parser = clap::value_parser!(u8).range(1..=200))]
        agents: Vec<u8>,
    },
    /// Measures backups of a volume instead, beside restic alone
    Volumes {
        /// The size of the volume; several by commas
        #[arg(long, value_name = "N,N", value_delimiter = ',', default_value = "1,10")]
        gib: Vec<u64>,
    },
    /// Measures what a large state costs instead: five agents, and nodes that are authorized and do not exist
    Growth {
        /// Nodes; several sizes by commas
        #[arg(long, value_name = "N,N", value_delimiter = ',', default_value = "10,50,500,5000")]
        nodes: Vec<usize>,
    },
    /// Measures mesh and consensus instead, beside etcd and serf; half an hour, and `--rounds 2 --kills 5` takes minutes
    Site {
        /// Rounds of writes; qb and etcd take turns in each
        #[arg(long, value_name = "N", default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=100))]
        rounds: u32,
        /// Seconds for which writes are counted, each time
        #[arg(long, value_name = "S", default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..=60))]
        seconds: u64,
        /// Times that a leader is killed
        #[arg(long, value_name = "N", default_value_t = 50)]
        kills: u32,
        /// Times that a leader is made silent
        #[arg(long, value_name = "N", default_value_t = 10)]
        silences: u32,
    },
}

fn main() -> ExitCode {
    qb_tests::process::enter();
    qb_tests::wait::measure();
    let options = Options::parse();
    let chosen = bench::Options { sites: options.sites, kills: options.kills, builds: options.builds };
    let measure = || match (options.only, options.kubernetes, options.gone) {
        (Some(Only::Site { rounds, seconds, kills, silences }), ..) => {
            let span = Duration::from_secs(seconds);
            bench::site::run(bench::site::Options { rounds, span, kills, silences })
        }
        (Some(Only::Fleet { sites, rounds, rest }), ..) => {
            bench::fleet::run(&sites, rounds, Duration::from_secs(rest))
        }
        (Some(Only::Leader { rounds, seconds }), ..) => {
            bench::site::leader::run(rounds, Duration::from_secs(seconds))
        }
        (Some(Only::Age { young, old, rounds, only }), ..) => {
            bench::age::run(&young, &old, rounds, only.as_deref())
        }
        (Some(Only::Portal), ..) => bench::portal::run(),
        (Some(Only::Release { rounds }), ..) => bench::release::run(rounds),
        (Some(Only::Relay { links, rounds }), ..) => bench::relay::run(links, rounds),
        (Some(Only::Waits { figures, rounds }), ..) => bench::waits::run(&figures, rounds),
        (Some(Only::Volumes { gib }), ..) => bench::volumes::run(&gib),
        (Some(Only::Growth { nodes }), ..) => bench::growth::run(&nodes),
        (Some(Only::Rest { agents }), ..) => bench::rest::run(&agents),
        (Some(Only::Preflight { nodes, rounds, alone }), ..) => bench::preflight::run(&nodes, rounds, !alone),
        (None, Some(runs), _) => bench::kubernetes::run(runs),
        (None, None, Some(runs)) => bench::detection::run(runs),
        (None, None, None) if options.lab => bench::hosts::run(),
        (None, None, None) if options.bundles => bench::bundles::run(),
        (None, None, None) => bench::run(chosen),
    };
    match qb_tests::signals::listen().and_then(|()| measure()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => {
            eprintln!("qb-bench: {e:#}");
            ExitCode::FAILURE
        }
    }
}
