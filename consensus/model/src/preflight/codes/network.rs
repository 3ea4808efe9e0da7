//! Findings about addresses, ports and the paths between machines, sorted by code.

use super::{BASE, CONTROL, Code, EVERY, FATAL, WARN};

pub(super) const NETWORK: &[Code] = &[
    Code {
        code: "NET-ADDRESS-DUPLICATE",
        title: "Duplicate IP address",
        means: "Several nodes have the same IP address.",
        matters: "Packets may reach the wrong machine.",
        remedy: "Remove the address from the machine that should not have it.",
        applies: EVERY,
        ..FATAL
    },
    Code {
        code: "NET-CLOCK",
        title: "Clocks differ",
        means: "A machine's clock differs from those of the others by more than 50 ms; by more than 10 s it is an error.",
        matters: "A certificate issued on one machine may not be valid yet on another.",
        remedy: "Synchronize all machines with the same time server: `timedatectl set-ntp true`, or chrony.",
        ..BASE
    },
    Code {
        code: "NET-DROPPED",
        title: "Packets are dropped",
        means: "Probes of this port time out.",
        matters: "The cluster needs this port between its nodes.",
        remedy: "Open the port in the firewalls of both machines and in any firewall between them.",
        applies: EVERY,
        ..BASE
    },
    Code {
        code: "NET-LATENCY",
        title: "High latency",
        means: "A round trip between two control plane nodes takes more than 50 ms.",
        matters: "That exceeds etcd's heartbeat interval, and every write waits for a round trip.",
        remedy: "Choose control plane nodes that are near one another.",
        applies: CONTROL,
        ..WARN
    },
    Code {
        code: "NET-LOSS",
        title: "Packet loss",
        means: "At least one packet in ten towards a machine was lost.",
        matters: "Every loss costs a connection a fifth of a second or more.",
        remedy: "Check the cable, switch port and network card: `qb node run-check NODE links` shows error counters.",
        applies: EVERY,
        ..WARN
    },
    Code {
        code: "NET-MTU",
        title: "Large packets are dropped",
        means: "Small packets pass between two machines, but packets of the full MTU do not.",
        matters: "Connections between pods open, then hang on larger transfers.",
        remedy: "Set the same packet size (MTU) on all machines, switches and tunnels between them.",
        ..BASE
    },
    Code {
        code: "NET-ONE-WAY",
        title: "One direction is blocked",
        means: "A port is reachable in one direction only.",
        matters: "A node appears healthy to some nodes and down to others.",
        remedy: "The firewall of the machine that cannot be reached is the usual cause: open the port there.",
        applies: EVERY,
        ..BASE
    },
    Code {
        code: "NET-OVERLAP",
        title: "An address is in the cluster's networks",
        means: "The machine has an address in the cluster's pod network, service network or network between hosts.",
        matters: "Packets to that address would be routed into the cluster.",
        remedy: "A cluster's networks cannot be changed: create one whose --pods and --services contain no machine's address.",
        ..FATAL
    },
    Code {
        code: "NET-REFUSED",
        title: "Connection refused",
        means: "The machine is reachable, but refuses connections to this port.",
        matters: "The cluster needs this port between its nodes.",
        remedy: "Open the port in the firewall, and check that the agent did not stop during the test.",
        applies: EVERY,
        ..BASE
    },
    Code {
        code: "NET-ROUTE-OVERLAP",
        title: "A route overlaps the cluster's networks",
        means: "The machine has a route to a network that overlaps one of the cluster's.",
        matters: "Nodes and pods would no longer reach that network.",
        remedy: "If you need that route, create the cluster with other networks (--pods, --services).",
        ..WARN
    },
    Code {
        code: "NET-UNTRIED",
        title: "A port could not be tested",
        means: "A required probe has no result: the sender stopped, sent an invalid answer, or could not send.",
        matters: "The port may be blocked.",
        remedy: "Run preflight again. If this persists, run `journalctl -u qb-agent` on the sender.",
        applies: EVERY,
        ..BASE
    },
    Code {
        code: "NET-WRONG-HOST",
        title: "Another machine answers",
        means: "Something answered, but not the node that should have.",
        matters: "Two machines share the address, or something between them answers for it.",
        remedy: "Compare `ip address` on the target with `ip neigh` on the sender.",
        applies: EVERY,
        ..BASE
    },
    Code {
        code: "PORT-BUSY",
        title: "A port is taken",
        means: "Another program listens on a port that the role needs.",
        matters: "The part of the cluster that needs it cannot start.",
        remedy: "Stop and disable that program, or choose another machine.",
        applies: EVERY,
        ..FATAL
    },
];
