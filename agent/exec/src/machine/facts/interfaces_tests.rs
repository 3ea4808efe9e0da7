//! In a network namespace of the test's own, as root.
#![allow(clippy::unwrap_used)]
use std::os::fd::AsFd as _;
use std::process::Command;

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use super::*;

fn ip(args: &str) {
    assert!(Command::new("ip").args(args.split(' ')).status().unwrap().success(), "{args}");
}

#[test]
fn the_kept_list_follows_every_change() {
    let name = format!("qb-test-{}-interfaces", std::process::id());
    ip(&format!("netns add {name}"));
    let net = std::fs::File::open(format!("/run/netns/{name}")).unwrap();
    ip(&format!("netns del {name}"));
    let body = move || {
        move_into_link_name_space(net.as_fd(), Some(LinkNameSpaceType::Network)).unwrap();
        let mut followed = Followed::subscribe().unwrap();
        assert_eq!((followed.list(), followed.catch_up()), (Vec::new(), 0));
        for change in [
            "link set lo up",
            "address add 192.0.2.1/24 dev lo",
            "address add 2001:db8::1/64 dev lo nodad",
            "address del 192.0.2.1/24 dev lo",
        ] {
            let before = followed.list();
            ip(change);
            let after = followed.list();
            assert!(after != before && after == if_addrs::get_if_addrs().unwrap(), "{change}: {after:?}");
        }
    };
    std::thread::spawn(body).join().unwrap();
}
