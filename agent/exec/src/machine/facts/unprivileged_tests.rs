#![allow(clippy::unwrap_used)]
use super::*;

fn write(root: &Path, path: &str, text: &str) {
    let path = root.join(path);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, text).unwrap();
}

/// A directory stands for the host.
#[test]
fn a_host_is_surveyed_by_its_files() {
    let temp = tempfile::tempdir().unwrap();
    let root = temp.path();
    for folder in
        ["run/systemd/system", "sys/fs/cgroup/system.slice/firewalld.service", "var/lib", "usr/sbin"]
    {
        fs::create_dir_all(root.join(folder)).unwrap();
    }
    write(root, "etc/os-release", "NAME=x\nID=rocky\nID_LIKE=\"rhel centos\"\n");
    write(root, "sys/fs/cgroup/cgroup.controllers", "cpuset cpu memory\n");
    write(root, "proc/swaps", "Filename Type Size Used Priority\n/swap.img file 2048 0 -2\n");
    write(root, "proc/sys/fs/nr_open", "1024\n");
    write(root, "etc/hosts", "127.0.0.1 localhost\n10.0.0.9 Web-1.corp web-1 # old\n# 10.0.0.8 web-1\n");
    write(root, "etc/machine-id", "0123\n");
    write(root, "sys/class/net/eth0/address", "52:54:00:12:34:56\n");
    write(root, "sys/class/net/eth0/mtu", "1400\n");
    let table = "Iface Destination Gateway Flags RefCnt Use Metric Mask MTU Window IRTT\n\
        eth0 00000000 010200C0 0003 0 0 0 00000000 0 0 0\n\
        eth0 000200C0 00000000 0001 0 0 0 00FFFFFF 0 0 0\n\
        * 0000FEA9 00000000 0201 0 0 0 0000FFFF 0 0 0\n";
    write(root, "proc/self/net/route", table);
    write(root, "usr/sbin/ip", "");
    write(root, "etc/ufw/ufw.conf", "# on at boot\nENABLED=yes\n");
    write(
        root,
        "etc/systemd/system.conf.d/proxy.conf",
        "[Manager]\nDefaultEnvironment=\"HTTPS_PROXY=http://p:3128\" NO_PROXY=localhost,10.0.0.0/8\n",
    );
    write(
        root,
        "proc/self/mountinfo",
        "1 0 8:1 / / ro,relatime - ext4 /dev/sda1 rw\n2 1 8:2 / /var rw,noexec - ext4 /dev/sda2 ro,errors=remount-ro\n",
    );
    write(root, "boot/config-other", "");
    let open = read_files(root, &"web-1".parse().unwrap(), Some("eth0"));
    assert_eq!(open.distribution, ["rocky", "rhel", "centos"]);
    assert_eq!((open.systemd, open.nested, open.cgroup), (Some(true), false, Some(2)));
    assert_eq!(open.controllers.unwrap(), ["cpuset", "cpu", "memory"]);
    let swaps = open.swaps.unwrap();
    assert_eq!((swaps[0].path.as_str(), swaps[0].is_file, swaps[0].bytes), ("/swap.img", true, 2 << 20));
    assert_eq!((open.limits.len(), open.limits[0].value), (1, 1024));
    assert_eq!((open.own_name, open.localhost), (vec!["10.0.0.9".to_owned()], vec!["127.0.0.1".to_owned()]));
    assert!(open.machine_id.is_some() && open.card.is_some());
    assert_eq!((open.mtu, open.default_route), (Some(1400), Some(true)));
    assert_eq!(open.routes.unwrap(), ["192.0.2.0/24".parse().unwrap()]);
    assert_eq!(open.tools_missing, ["conntrack", "iptables", "losetup", "mount", "nsenter", "umount"]);
    assert_eq!(open.firewalls, ["firewalld", "ufw"]);
    assert_eq!(
        (open.proxies, open.no_proxy.as_str()),
        (vec!["HTTPS_PROXY".to_owned()], "localhost,10.0.0.0/8")
    );
    assert_eq!(open.time.unwrap().service, "");
    assert!(
        open.disks.iter().all(|disk| disk.read_only && disk.free_bytes > 0),
        "the file system says so, not the mount"
    );
    assert!(open.no_exec);
    assert_eq!((open.options_off, open.packages, open.selinux), (None, None, false));
}

#[test]
fn a_package_manager_at_work_is_told_by_its_lock() {
    use std::os::unix::fs::MetadataExt as _;
    let temp = tempfile::tempdir().unwrap();
    let root = temp.path();
    write(root, "var/lib/dpkg/lock-frontend", "");
    let inode = fs::metadata(root.join("var/lib/dpkg/lock-frontend")).unwrap().ino();
    write(root, "proc/locks", "1: POSIX ADVISORY WRITE 812 fe:00:1 0 EOF\n");
    assert_eq!(packages(root), None);
    write(root, "proc/locks", &format!("1: POSIX ADVISORY WRITE 812 fe:00:{inode} 0 EOF\n"));
    assert_eq!(packages(root).as_deref(), Some("apt"));
}

#[test]
fn options_are_read_from_the_kernels_configuration() {
    let temp = tempfile::tempdir().unwrap();
    let root = temp.path();
    let release = rustix::system::uname().release().to_string_lossy().into_owned();
    let all = qb_model::preflight::survey::OPTIONS.map(|option| format!("CONFIG_{option}=m\n")).concat();
    let text = all.replace("CONFIG_VXLAN=m", "# CONFIG_VXLAN is not set") + "CONFIG_BLK_CGROUP=y\n";
    write(root, &format!("boot/config-{release}"), &text);
    assert_eq!(kernel::options_off(root).unwrap(), ["VXLAN", "CFS_BANDWIDTH"]);
}

#[test]
fn name_servers_answer_or_do_not() {
    let temp = tempfile::tempdir().unwrap();
    write(temp.path(), "etc/resolv.conf", "search x\nnameserver 127.0.61.9\nnameserver ::1\n");
    let servers = name_servers(temp.path());
    assert_eq!(servers, ["127.0.61.9".parse::<IpAddr>().unwrap(), "::1".parse().unwrap()]);
    write(temp.path(), "run/systemd/resolve/resolv.conf", "nameserver 10.0.0.1\n");
    assert_eq!(name_servers(temp.path()), ["10.0.0.1".parse::<IpAddr>().unwrap()]);
    // Nothing listens on port 53 there: the system refuses at once.
    let told = query(&["127.0.61.9".parse().unwrap()]);
    assert_eq!((told.len(), told[0].answers), (1, false));
    assert!(query(&[]).is_empty());
}

/// A name server that has to ask others first may be late, or not answer without internet.
#[test]
fn name_servers_are_asked_for_what_they_know_without_others() {
    let (head, mut rest) = QUERY.split_at(12);
    // Recursion is wanted; one question, and nothing else.
    assert_eq!(head[2..], [1, 0, 0, 1, 0, 0, 0, 0, 0, 0]);
    let mut name = Vec::new();
    while let Some((length, after)) = rest.split_first().filter(|(length, _)| **length > 0) {
        let (label, after) = after.split_at(usize::from(*length));
        name.push(std::str::from_utf8(label).unwrap());
        rest = after;
    }
    assert_eq!(name.join("."), "1.0.0.127.in-addr.arpa");
    assert_eq!(rest, [0, 0, 12, 0, 1], "its end, PTR, IN");
}

#[test]
fn this_machine_is_surveyed() {
    let open = survey("127.0.0.1".parse().unwrap(), &"x".parse().unwrap());
    assert!(!open.disks.is_empty() && open.cgroup.is_some());
    assert_eq!(open.card, None);
    assert!(super::super::addresses::mtu("127.0.0.1".parse().unwrap()).is_some_and(|mtu| mtu > 1500));
}
