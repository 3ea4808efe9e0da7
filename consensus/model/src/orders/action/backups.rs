//! Orders that take, restore, schedule, copy and delete backups.

use crate::orders::registry::prelude::*;

/// Most machines that one secret is sealed to.
pub const MAX_HOLDERS: usize = 8;
pub(crate) const SCHEDULE_KEY: &str = "backup schedule";

orders! {
    /// Has every control plane node of a cluster back up etcd now.
    "cluster.backup" => ClusterBackup {
        /// The cluster.
        cluster: Name,
    }
    rights: OPERATOR.automation().cited(),
    example: {"cluster": "blue"},
    sentence: "back up cluster {cluster}",
    apply: |site, intent| site.ask_backup(cluster, intent.cites),

    /// Restores a cluster's etcd from a backup. Later changes are lost.
    "cluster.restore" => ClusterRestore {
        /// The cluster.
        cluster: Name,
        /// The control plane member that holds the backup and restores it.
        node: NodeId,
        /// SHA-256 of the snapshot.
        backup: Digest,
        /// All other control plane members, sorted: they are reset, and join again.
        others: Vec<NodeId> = set(0, CONTROL_PLANES - 1),
    }
    rights: OWNERS.long_running(),
    disrupts: [Operation::Restore, Operation::Join],
    example: {
        "backup": example_digest(11), "cluster": "blue", "node": example_key(101), "others": [example_key(103),
        example_key(102)]
    },
    sentence: |names| restore_sentence(cluster, &backup.short(), &names.host(node), &names.hosts(others)),
    apply: |site, intent| site.begin_restore(cluster, *node, *backup, others, intent.cites),

    /// Sets the schedule of backups. Only owners may, since it decides which ones are deleted.
    "backup.schedule" => BackupSchedule(new: Schedule)
    rights: OWNERS.since(2),
    example: {"daily": 14, "every_minutes": 1440, "hourly": 24, "monthly": 12},
    sentence: "back up every {every_minutes} min, and delete all but {hourly} hourly, {daily} daily and {monthly} monthly backups at targets",
    stores: Change::set(SCHEDULE_KEY, Standing::Schedule(*new)),
    to_fields: members(new),
    from_fields: |all| from_members(all).map(Action::BackupSchedule),
    weakens: keeps_fewer,

    /// Adds or replaces a target for backups.
    "backup.target.set" => BackupTargetSet(new: Target)
    rights: OWNERS.since(2),
    example: {
        "kib_per_s": 0, "lock_days": 30, "name": "far", "region": "", "trust": [],
        "url": "https://s3.example.com/backups", "writers": [{"node": example_key(101), "sealed": ["c2VhbGVk"]}]
    },
    sentence: |names| target_sentence(new, names),
    requires: |site| check_holders(&new.writers, |node| site.member(node).is_some()),
    stores: Change::set(format!("backup target {}", new.name), Standing::Target(new.clone())),
    undo: Action::BackupTargetRemove { name: new.name.clone() },

    /// Stops copying backups to a target. What is there stays.
    "backup.target.remove" => BackupTargetRemove {
        /// Its name.
        name: Name,
    }
    rights: OWNERS.since(2),
    example: {"name": "far"},
    sentence: "stop copying backups to {name}",
    stores: Change::remove(format!("backup target {name}"), "qb backup target list"),

    /// Deletes the copies of a cluster's backup that machines of the site keep.
    "backup.delete" => BackupDelete {
        /// The cluster, which may not exist any more.
        cluster: Name,
        /// When the backup was taken.
        taken_ms: Millis,
    }
    rights: OWNERS.urgent().since(3),
    example: {"cluster": "blue", "taken_ms": 1_800_000_000_000_u64},
    sentence: "delete the site's copies of the backup of cluster {cluster} from {taken_ms}",
    stores: Change::set(
        format!("deletion of the backup {cluster}@{}", taken_ms.0),
        Standing::DeletedBackup(cluster.clone(), *taken_ms),
    ),
}

payload! {
    /// How often clusters and the site are backed up, and how many backups each target keeps.
    #[derive(Copy)]
    pub struct Schedule {
        /// Minutes between two backups.
        every_minutes: u16 = range(1, 1_440),
        /// How many hourly backups are kept: the last one of each hour.
        hourly: u16,
        /// The same for days (UTC).
        daily: u16,
        /// The same for months.
        monthly: u16,
    }

    /// A machine that may use a secret, such as the password of a target.
    pub struct Holder {
        /// The machine.
        node: NodeId,
        /// The secret, sealed to that machine's key, in lines of base64.
        sealed: Vec<String> = range(0, 200).each(1, 1_000),
    }

    /// A place outside the site that backups are copied to.
    pub struct Target {
        /// Its name.
        name: Name,
        /// `https://HOST/BUCKET/FOLDER` for S3, `sftp://USER@HOST/FOLDER` or `file:///FOLDER`.
        url: String = range(1, 512),
        /// The region of an S3 server; empty for the usual one.
        region: String = range(0, 64),
        /// The certificates of the server's certificate authority, or its SSH host keys, as lines.
        trust: Vec<String> = range(0, 200).each(1, 1_000),
        /// Bandwidth limit in KiB/s; 0 for none.
        kib_per_s: u32,
        /// Days for which S3's object lock protects each copy; 0 for none.
        lock_days: u16 = range(0, 3_650),
        /// The machines that may upload. The first reachable one does.
        writers: Vec<Holder> = set(1, MAX_HOLDERS),
    }
}

impl Default for Schedule {
    fn default() -> Self {
        Self { every_minutes: 1_440, hourly: 24, daily: 14, monthly: 12 }
    }
}

impl Schedule {
    /// Milliseconds between two backups.
    pub fn every_ms(self) -> u64 {
        u64::from(self.every_minutes) * 60_000
    }
}

fn keeps_fewer(change: &Difference) -> bool {
    let count = |value: Option<&str>| value?.parse::<u16>().ok();
    change.field != "every_minutes" && count(change.new.as_deref()) < count(change.old.as_deref())
}

pub(super) fn check_holders(holders: &[Holder], is_known: impl Fn(&NodeId) -> bool) -> Result<(), Reason> {
    let Some(unknown) = holders.iter().find(|holder| !is_known(&holder.node)) else { return Ok(()) };
    // Wording is fixed: it is stored, and `Reason` rewords it for display.
    let text = format!("{} is no machine of this site", fingerprint(&unknown.node.0));
    refuse("unknown_holder", text, "qb node list")
}

fn restore_sentence(cluster: &Name, snapshot: &str, host: &str, others: &str) -> String {
    let restore =
        format!("restore cluster {cluster} from snapshot {snapshot} on {host}; later changes are lost");
    if others.is_empty() { restore } else { format!("{restore}, and {others} are reset and join again") }
}

fn target_sentence(target: &Target, names: Names<'_>) -> String {
    let writers = names.hosts(target.writers.iter().map(|writer| &writer.node));
    let locked = match target.lock_days {
        0 => String::new(),
        days => format!(", locked for {}", counted(days.into(), "day")),
    };
    format!("copy backups to {} at {}{locked}, from {writers}", target.name, target.url)
}
