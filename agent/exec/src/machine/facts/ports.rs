//! Which process listens on a port: from the kernel's tables of sockets and the open files of all processes. Only root
//! sees the files of other users' processes.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};

use qb_model::preflight::Proto;
use qb_model::preflight::survey::Holder;

use super::read_text;

/// The kernel's tables of sockets, with the state of sockets that accept messages from others.
const TABLES: [(&str, Proto, &str); 4] = [
    ("tcp", Proto::Tcp, "0A"),
    ("tcp6", Proto::Tcp, "0A"),
    ("udp", Proto::Udp, "07"),
    ("udp6", Proto::Udp, "07"),
];

/// A socket that accepts messages: `0: 0100007F:1F90 00000000:0000 0A ... UID TIMEOUT INODE ...`.
struct Socket<'a> {
    /// Its address in the kernel's form, see [`kernel_form`].
    address: &'a str,
    port: u16,
    inode: &'a str,
}

/// The sockets of a table that are in a state.
fn sockets<'a>(table: &'a str, state: &str) -> impl Iterator<Item = Socket<'a>> {
    table.lines().filter_map(move |line| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        if fields.len() < 10 || fields[3] != state {
            return None;
        }
        let (address, port) = fields[1].rsplit_once(':')?;
        Some(Socket { address, port: u16::from_str_radix(port, 16).ok()?, inode: fields[9] })
    })
}

/// The process that has a TCP port which this process cannot open: `nginx (process 812)`. None if the port is free.
pub fn port_holder(at: SocketAddr) -> Option<String> {
    let refused = TcpListener::bind(at).err()?;
    if refused.kind() != io::ErrorKind::AddrInUse {
        return None;
    }
    let root = Path::new("/");
    let tables = ["proc/net/tcp", "proc/net/tcp6"].map(|table| read_text(&root.join(table)));
    let mut inodes = tables.iter().flatten().flat_map(|table| listeners(table, at));
    let holder = inodes.find_map(|inode| holders(root, &BTreeMap::from([(inode, ())])).into_iter().next());
    Some(holder.map_or_else(
        || format!("a process that `ss -ltnp 'sport = :{}'` shows to root", at.port()),
        |((), process)| process,
    ))
}

/// The inodes of TCP sockets that conflict with a new listener at an address.
fn listeners(table: &str, at: SocketAddr) -> Vec<String> {
    let conflicts = [IpAddr::from([0u8; 4]), IpAddr::from([0u8; 16]), at.ip()].map(|ip| kernel_form(&ip));
    let conflicts =
        |socket: &Socket<'_>| at.ip().is_unspecified() || conflicts.iter().any(|ip| ip == socket.address);
    let found = sockets(table, "0A").filter(|socket| socket.port == at.port() && conflicts(socket));
    found.map(|socket| socket.inode.to_owned()).collect()
}

/// An address as it is in the kernel's tables: words of 32 bits, each in this machine's byte order.
fn kernel_form(ip: &IpAddr) -> String {
    let bytes = match ip {
        IpAddr::V4(v4) => v4.octets().to_vec(),
        IpAddr::V6(v6) => v6.octets().to_vec(),
    };
    let word = |b: &[u8; 4]| format!("{:08X}", u32::from_ne_bytes(*b));
    bytes.as_chunks().0.iter().map(word).collect()
}

/// The processes that have these ports, at any address.
pub(super) fn port_holders(root: &Path, ports: &[(Proto, u16)]) -> Vec<Holder> {
    let mut inodes = BTreeMap::new();
    for (table, proto, state) in TABLES {
        // The network of this very process, which is the machine's.
        let text = read_text(&root.join("proc/self/net").join(table)).unwrap_or_default();
        for socket in sockets(&text, state).filter(|socket| ports.contains(&(proto, socket.port))) {
            inodes.insert(socket.inode.to_owned(), (proto, socket.port));
        }
    }
    let mut found: BTreeMap<(Proto, u16), String> = BTreeMap::new();
    for (port, process) in holders(root, &inodes) {
        found.entry(port).or_insert(process);
    }
    found.into_iter().map(|((proto, port), by)| Holder { proto, port, by }).collect()
}

/// The processes that have these sockets open, each with what the socket's inode stands for.
fn holders<T: Copy>(root: &Path, inodes: &BTreeMap<String, T>) -> Vec<(T, String)> {
    let mut found = Vec::new();
    if inodes.is_empty() {
        return found;
    }
    for (pid, folder) in processes(root) {
        for file in fs::read_dir(folder.join("fd")).into_iter().flatten().flatten() {
            let Ok(target) = fs::read_link(file.path()) else { continue };
            let inode = target.to_str().and_then(|to| to.strip_prefix("socket:[")?.strip_suffix(']'));
            if let Some(of) = inode.and_then(|inode| inodes.get(inode)) {
                found.push((*of, format!("{} (process {pid})", process_name(&folder))));
            }
        }
    }
    found
}

/// All processes with their folders in `/proc`.
pub(super) fn processes(root: &Path) -> impl Iterator<Item = (u32, PathBuf)> {
    let all = fs::read_dir(root.join("proc")).into_iter().flatten().flatten();
    all.filter_map(|entry| Some((entry.file_name().to_str()?.parse().ok()?, entry.path())))
}

/// The name of a process, given its folder.
pub(super) fn process_name(folder: &Path) -> String {
    let text = read_text(&folder.join("comm")).unwrap_or_default();
    // Characters that change the direction of text could disguise a name.
    let hidden =
        |c: &char| matches!(*c, '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    text.trim().chars().filter(|c| !c.is_control() && !hidden(c)).collect()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn the_process_that_has_a_port_is_found() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let at = listener.local_addr().unwrap();
        let me = format!("(process {})", std::process::id());
        assert!(port_holder(at).is_some_and(|who| who.ends_with(&me)));
        drop(listener);
        assert_eq!(port_holder(at), None);
        let table = "  sl  local_address rem_address   st ...\n   \
            0: 0100007F:1F90 00000000:0000 0A 0:0 0:0 0 1000 0 4242 1 0\n   \
            1: 0100007F:1F90 0100007F:9999 01 0:0 0:0 0 1000 0 4243 1 0\n   \
            2: 00000000:1F91 00000000:0000 0A 0:0 0:0 0 1000 0 4244 1 0\n   \
            0: 00000000000000000000000001000000:1F92 0:0 0A 0:0 0:0 0 1000 0 4245 1 0\n";
        for (at, inodes) in [
            ("127.0.0.1:8080", vec!["4242"]),
            ("127.0.0.2:8080", vec![]),
            ("127.0.0.2:8081", vec!["4244"]),
            ("[::1]:8082", vec!["4245"]),
            ("0.0.0.0:8080", vec!["4242"]),
            ("127.0.0.1:9", vec![]),
        ] {
            assert_eq!(listeners(table, at.parse().unwrap()), inodes, "{at}");
        }
    }
}
