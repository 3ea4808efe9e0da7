//! Watchdogs for hosts that share this machine's kernel, and so must never use a real one.
//!
//! The device is a file on the host's disk. A thread of the test watches it grow, and cuts the host's power when that stops.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::Result;

use super::{BOOT, Host};

/// The device on a host. Its last byte is `V` while it is disarmed.
pub const DEVICE: &str = "/srv/watchdog/dog";
const TIMEOUT: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(200);
const INSTALL: &str =
    "mkdir -p /srv/watchdog/class/dog /usr/local/lib/systemd/system/qb-fence.service.d; cd /srv/watchdog
    printf V >>dog; echo 0 >class/dog/nowayout; echo 10 >class/dog/timeout; echo 0x8180 >class/dog/options
    printf '%s\\n' '[Service]' ReadWritePaths=/srv/watchdog PrivateDevices=yes \
        'Environment=QB_WATCHDOG=/srv/watchdog/dog QB_WATCHDOG_CLASS=/srv/watchdog/class' \
        >/usr/local/lib/systemd/system/qb-fence.service.d/lab.conf
    systemctl daemon-reload";

/// The watchdogs of some hosts, until this is dropped. A host that was reset stays off.
#[derive(Debug)]
pub struct Watchdogs(Vec<(u8, Arc<AtomicUsize>)>);

impl Watchdogs {
    /// Gives each host a watchdog. Call it before the option `fencing` is set.
    ///
    /// # Errors
    /// A host is off.
    pub fn install(hosts: &[Host]) -> Result<Self> {
        let mut all = Vec::new();
        for host in hosts {
            host.shell(INSTALL)?;
            let device = host.dir().join(format!("disk/upper{DEVICE}"));
            let (host, resets, length) = (host.clone(), Arc::default(), device.metadata()?.len());
            all.push((host.index(), Arc::clone(&resets)));
            std::thread::spawn(move || watch(&host, &device, length, &resets));
        }
        Ok(Self(all))
    }

    /// How often its watchdog has cut a host's power.
    pub fn resets(&self, host: &Host) -> usize {
        let own = self.0.iter().filter(|(index, _)| *index == host.index());
        own.map(|(_, resets)| resets.load(Ordering::SeqCst)).sum()
    }
}

fn watch(host: &Host, device: &Path, mut length: u64, resets: &Arc<AtomicUsize>) {
    let mut fed = None;
    while Arc::strong_count(resets) > 1 {
        let now = Instant::now();
        match std::fs::read(device) {
            Ok(bytes) if bytes.len() as u64 != length => {
                (length, fed) = (
                    bytes.len() as u64,
                    (!bytes.ends_with(b"V")).then(|| (Instant::now(), host.leader().ok())),
                );
            }
            _ => {}
        }
        // A power cut disarms it, which shows as another PID 1.
        if let Some((_, init)) = fed.take_if(|(at, _)| now > *at + TIMEOUT)
            && host.leader().ok() == init
            && init.flatten().is_some()
        {
            resets.fetch_add(1, Ordering::SeqCst);
            eprintln!("the watchdog of {} cuts its power: {:?}", host.name(), host.kill());
        }
        std::thread::sleep(PAUSE);
    }
}

/// Waits until the host's Node says that the pod with this UID is protected in the present boot.
///
/// # Errors
/// That takes too long.
pub fn wait_protected(host: &Host, uid: &str) -> Result<()> {
    let script = format!(
        "cat /run/qb/fence/problem; pem=/var/lib/kubelet/pki/kubelet-client-current.pem
        curl -fsS -m 20 --cacert /etc/kubernetes/pki/ca.crt --cert $pem --key $pem https://127.0.0.1:6444/api/v1/nodes/{}?pretty=true |
            grep '\"qb.io/fence\"' | grep $(cat /proc/sys/kernel/random/boot_id) | grep {}",
        host.name(),
        uid.trim()
    );
    host.eventually(BOOT, "the pod is protected", |host| host.shell(&script).map(drop))
}
