//! The agent's packages install their SELinux module before anything starts, and remove it with themselves.

use crate::stage::{FRESH, Stage, System};

const SELINUX: System = System {
    has: &["systemctl", "systemd-sysusers", "semodule", "restorecon", "selinuxenabled"],
    files: &["/usr/share/qb/site.enroll.json", "/etc/selinux/config"],
    ..FRESH
};
const INSTALLS: [(&str, &[&str]); 2] =
    [("qb-agent.post.rpm", &["1"]), ("qb-agent.postinst.deb", &["configure", ""])];

#[test]
fn labels_are_set_before_the_services_start() {
    for (script, args) in INSTALLS {
        let ended = Stage::new(script, &SELINUX).run("/bin/sh", args);
        let at = |call: &str| ended.calls.iter().position(|made| made.starts_with(call)).expect(call);
        let module = at("semodule -X 200 -i /usr/share/qb/qb-agent.cil");
        let labels = at("restorecon -R -i /var/lib/qb/exec");
        assert!(module < labels && labels < at("systemctl start"), "{script}: {ended:?}");
    }
}

#[test]
fn a_refused_module_is_reported_only_where_selinux_is_enabled() {
    for (script, args) in INSTALLS {
        for (broken, reported) in [(&["semodule"][..], true), (&["semodule", "selinuxenabled"], false)] {
            let ended = Stage::new(script, &System { broken, ..SELINUX }).run("/bin/sh", args);
            assert_eq!((ended.status, ended.said.contains("semodule -X 200 -i")), (0, reported), "{ended:?}");
        }
    }
}

#[test]
fn the_module_goes_with_the_package_and_stays_in_an_upgrade() {
    for (script, arg, removed) in [
        ("qb-agent.postun.rpm", "0", true),
        ("qb-agent.postun.rpm", "1", false),
        ("qb-agent.postrm.deb", "remove", true),
        ("qb-agent.postrm.deb", "upgrade", false),
    ] {
        let ended = Stage::new(script, &SELINUX).run("/bin/sh", &[arg]);
        let called = ended.calls.iter().any(|call| call == "semodule -X 200 -r qb-agent");
        assert_eq!((ended.status, called), (0, removed), "{script} {arg}: {ended:?}");
    }
}
