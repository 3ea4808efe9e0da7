//! From a network namespace of the test's own, as root: it plays a pod, and has all that a pod asks on its loopback.
#![allow(clippy::unwrap_used)]
use std::net::TcpListener;
use std::process::Command;

use super::*;

/// A namespace that goes with the test.
struct Net(String);

impl Net {
    fn new(name: &str) -> Self {
        let net = Self(format!("cni-qb-test-{name}-{}", std::process::id()));
        ip(&["netns", "add", &net.0]);
        ip(&["-n", &net.0, "link", "set", "lo", "up"]);
        for address in ["10.244.7.5", "10.96.0.1", "10.96.0.10", "10.244.8.2"] {
            ip(&["-n", &net.0, "address", "add", address, "dev", "lo"]);
        }
        net
    }

    fn file(&self) -> File {
        File::open(format!("/run/netns/{}", self.0)).unwrap()
    }

    /// Makes a socket inside.
    fn inside<T: Send>(&self, make: impl FnOnce() -> T + Send) -> T {
        let enter = || {
            move_into_link_name_space(self.file().as_fd(), Some(LinkNameSpaceType::Network)).unwrap();
            make()
        };
        std::thread::scope(|scope| scope.spawn(enter).join().unwrap())
    }
}

impl Drop for Net {
    fn drop(&mut self) {
        let _ = Command::new("ip").args(["netns", "del", &self.0]).status();
    }
}

fn ip(args: &[&str]) {
    assert!(Command::new("ip").args(args).status().unwrap().success(), "ip {args:?}");
}

#[test]
fn a_pod_tells_what_it_reaches() {
    let net = Net::new("one");
    let pod = |node: &str, address: [u8; 4]| OtherPod { node: node.into(), address: address.into() };
    let others = [pod("near", [10, 244, 8, 2]), pod("far", [10, 244, 9, 2])];
    let targets = Targets {
        unrestricted: None,
        own: "10.244.7.0/24".parse().unwrap(),
        dns: [10, 96, 0, 10].into(),
        api: [10, 96, 0, 1].into(),
        others: &others,
    };
    let ask = || {
        let pods = [net.file()];
        std::thread::scope(|scope| scope.spawn(|| ask_from(&pods, &targets)).join().unwrap()).unwrap()
    };
    let silent: BTreeSet<String> = ["far".to_owned()].into();
    assert_eq!(ask(), Answers { dns: false, api: false, silent: silent.clone() }, "nobody listens");
    let _api = net.inside(|| TcpListener::bind("10.96.0.1:443").unwrap());
    let dns = net.inside(|| UdpSocket::bind("10.96.0.10:53").unwrap());
    let answer = || {
        let mut packet = [0; PACKET];
        let (read, from) = dns.recv_from(&mut packet).unwrap();
        // An answer with one address, of which only the header is read.
        (packet[2], packet[7]) = (0x85, 1);
        dns.send_to(&packet[..read], from).unwrap();
    };
    let answers = std::thread::scope(|scope| {
        scope.spawn(answer);
        ask()
    });
    assert_eq!(answers, Answers { dns: true, api: true, silent });
}

#[test]
fn no_answer_of_the_largest_cluster_is_lost() {
    let pod =
        |n: u32| OtherPod { node: format!("n{}", n / 2), address: Ipv4Addr::from_bits(0x7f01_0001 + n) };
    let others = Vec::from_iter((0..510).map(pod));
    assert_eq!(Net::new("many").inside(|| answering(&others).unwrap().len()), 510);
}
