//! What is stopped when a machine is given up. That all the rest goes is tested with cleaning itself, and on hosts.

use super::*;

fn running(name: &str) -> UnitStatus {
    UnitStatus {
        active: "active".to_owned(),
        enabled: "enabled".to_owned(),
        file: format!("/etc/systemd/system/{name}"),
        ..UnitStatus::default()
    }
}

#[tokio::test]
async fn units_of_a_cluster_are_stopped_for_good_and_those_of_others_run_on() {
    let units = ["kubelet.service", "qb-containerd.service"];
    for ours in [true, false] {
        let machine = Machine::new(|call| panic!("nothing is asked, {} was", call.name()));
        for name in units {
            machine.units.units.lock().unwrap().insert(name.to_owned(), running(name));
        }
        if ours {
            let path = crate::host::files::rel_path("etc/systemd/system/kubelet.service").unwrap();
            let mut files =
                crate::host::owned_files::OwnedFiles::open(&machine.host.dir, &machine.host.root).unwrap();
            fs::create_dir_all(machine.base.join("root/etc/systemd/system")).unwrap();
            files.write(&path, b"unit", 0o644).unwrap();
        }
        // Twice: a removal that was cut off is done again.
        for _ in 0..2 {
            crate::software::removal::on_host::clean_host(&machine.host).await.unwrap();
        }
        let now = machine.units.units.lock().unwrap().clone();
        let runs = units.map(|name| (now[name].active == "active", now[name].enabled == "enabled"));
        // No other runtime has that name.
        assert_eq!(runs, [(!ours, !ours), (false, false)], "the kubelet is qb's: {ours}");
    }
}
