//! PostgreSQL writes numbered rows to a claim on a worker. All machines burn, and every row up to the backup comes back on
//! a new one. Database and restic are Debian's. Then a volume follows its pod from a machine that runs, and from a dead one.

use anyhow::{Context as _, Result};
use qb_tests::fleet::Packages;
use qb_tests::lab::{Host, Kind, Lab};

use super::shell::{run, until};
use super::up::{attach_workers, command, install, mirror, qb, with_pool};

/// The pod runs the host's programs, since the laboratory has no image of PostgreSQL. It dumps its database before each
/// backup, and starts from that dump if it finds one.
const DATABASE: &str = r#"
apiVersion: v1
kind: PersistentVolume
metadata: {name: db}
spec:
  capacity: {storage: 1Gi}
  accessModes: [ReadWriteOnce]
  hostPath: {path: /srv/db}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [h2]}]}]}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: db}
spec: {volumeName: db, storageClassName: "", accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: db}
spec:
  selector: {matchLabels: {app: db}}
  template:
    metadata:
      labels: {app: db}
      annotations:
        backup.qb.io/before: '["pg_dump", "--file=/data/dump.sql"]'
        backup.qb.io/after: '["rm", "/data/dump.sql"]'
    spec:
      securityContext: {runAsUser: 65534, runAsGroup: 65534}
      terminationGracePeriodSeconds: 1
      containers:
      - name: db
        image: IMAGE
        env:
        - {name: PATH, value: "/usr/lib/postgresql/15/bin:/usr/bin"}
        - {name: PGHOST, value: /data}
        - {name: PGDATA, value: /data/pg}
        - {name: PGDATABASE, value: postgres}
        command:
        - /usr/bin/sh
        - -ec
        - |
          start() { initdb --no-sync; pg_ctl start -o "-k /data -h ''"; }
          if [ -e /data/dump.sql ]; then rm -rf /data/pg /data/.s.*; start; psql -qf /data/dump.sql; exec sleep 1d; fi
          start; psql -c 'create table rows (n int primary key)'
          n=0; while n=$((n + 1)); do psql -qc "insert into rows values ($n)"; sleep 0.5; done
        volumeMounts:
        - {name: data, mountPath: /data}
        - {name: usr, mountPath: /usr}
        - {name: usr, mountPath: /bin, subPath: bin}
        - {name: usr, mountPath: /lib, subPath: lib}
        - {name: usr, mountPath: /lib64, subPath: lib64}
        - {name: users, mountPath: /etc/passwd}
      volumes:
      - {name: data, persistentVolumeClaim: {claimName: db}}
      - {name: usr, hostPath: {path: /usr}}
      - {name: users, hostPath: {path: /etc/passwd}}
"#;
const SQL: &str = r#"sql() { qb kubectl main -- exec deployment/db -- psql -Atc "$1"; }; "#;

/// Backs up on `first` and `worker`, and leaves in `/root/saved.tar` what is kept outside the site.
fn before_the_fire(first: &Host, worker: &Host) -> Result<()> {
    worker.shell("install -d -o nobody /srv/db")?;
    first.write_file("/root/db.yaml", DATABASE.as_bytes(), 0o600)?;
    let start = r#"cd /root
        qb key new spare --kind recovery --no-passphrase; qb recovery set $(qb key export-public spare) --yes
        qb key paper spare >words
        image=$(qb kubectl main -- -n kube-system get deployment coredns -o jsonpath='{.spec.template.spec.containers[0].image}')
        sed -i "s,IMAGE,$image," db.yaml; qb kubectl main -- apply -f db.yaml
        # A neighbour needs free room, and hosts report the disk of the machine that runs the tests.
        mount --mkdir -t tmpfs -o size=512m,uid=qb tmpfs /var/lib/qb/agent/volumes
        install -d -o qb /mnt/share; qb backup target add share /mnt/share --from h1 --yes"#;
    run(first, "a database and a target", start)?;
    until(
        first,
        "the database has rows",
        &format!("{SQL}qb kubectl main -- logs deployment/db; test $(sql 'select count(*) from rows') -gt 5"),
    )?;
    let plan = "qb cluster detach main h2 --plan | grep 'default/db; they have no backup'";
    until(first, "a plan names the volume without a backup", plan)?;
    let health = "qb cluster health main | grep -A1 'pvc default/db  no backup' | grep 'qb backup volumes enable main'";
    until(first, "health names it, too", health)?;
    let back_up = r#"cd /root
        qb backup volumes enable main --yes
        sql 'select max(n) from rows' >before; date +%s%3N >since
        qb cluster backup main --yes
        qb backup volumes list | tee listed; grep 'default/db on h2 .*target share' listed
        qb kubectl main -- exec deployment/db -- test ! -e /data/dump.sql
        qb backup volumes restore main default/db --on h2 --yes
        qb kubectl main -- get pvc | grep 'db-restored-.* Bound'
        qb backup volumes drill /mnt/share --with spare | grep 'default/db can be restored'"#;
    run(first, "backups, a restore and a drill", &format!("{SQL}{back_up}"))?;
    let copied = r#"cd /root; rm -f main.backup; qb backup fetch /mnt/share main -o main.backup
        qb backup show main.backup -o json | tr -d ' \n' | grep -o '"taken":[0-9]*' | cut -d: -f2 | head -1 >taken
        test $(cat taken) -ge $(cat since)"#;
    until(first, "the target has the cluster's backup", copied)?;
    let save = "systemctl stop qb-agent; tar -cf /root/saved.tar -C / mnt/share root/words root/before root/main.backup";
    run(first, "what survives", save)
}

fn story(lab: &Lab, hosts: &[Host]) -> Result<()> {
    let [first, worker, new] = hosts else { unreachable!("three hosts") };
    let packages = Packages::find()?;
    with_pool(lab, &hosts[..2], &packages)?;
    attach_workers(&hosts[..2])?;
    before_the_fire(first, worker)?;
    let (saved, neighbour) =
        (first.read_file("/root/saved.tar")?, first.shell("ls /var/lib/qb/agent/volumes/*/snapshots"));
    neighbour.context("the neighbour has no copy")?;
    first.kill()?;
    worker.kill()?;

    install(new, &packages, &["qb-agent", "qb"])?;
    new.write_file("/root/saved.tar", &saved, 0o600)?;
    let open = r#"cd /root; tar -xf saved.tar -C /; chown -R qb /mnt/share
        tr '\n' ' ' <words | qb key from-paper spare --no-passphrase
        qb backup volumes password /mnt/share --with spare >passwords; cut -d' ' -f3 passwords >password
        restic -r /mnt/share/*.volumes-* -p password dump --host default/db latest /srv/db/dump.sql | grep -x $(cat before)
        qb backup adopt main.backup --with spare"#;
    run(new, "plain restic reads the backup", open)?;
    qb(new, &command(&mirror(lab, new)?))?.ended(0)?;
    let restore = r#"cd /root; qb backup target add share /mnt/share --yes
        qb backup volumes restore main --on h3 --from $(cut -d' ' -f1 passwords) --with spare --replace --confirm main"#;
    run(new, "the volume comes back in a new site", restore)?;
    let rows = "test \"$(sql \"select count(*) = max(n) and max(n) >= $(cat /root/before) from rows\")\" = t";
    until(
        new,
        "every row up to the backup is there",
        &format!("{SQL}qb kubectl main -- get pods -o wide; {rows}"),
    )
}

#[test]
fn a_database_comes_back_after_all_machines_have_burnt() -> Result<()> {
    let lab = Lab::create("t-volumes")?;
    let hosts = lab.boot(1..=3, &Kind::kubernetes().with(["postgresql-15", "restic"]))?;
    story(&lab, &hosts).map_err(|e| anyhow::anyhow!("{}\n{e:#}", lab.journals(40)))
}

/// The command of a pod that takes the database's place: it appends numbers, from 1 at each start, until it is stopped.
const COUNT: &str = "n=0; while n=$((n + 1)); do echo $n >>/data/rows; sleep 0.2; done";

fn moves(lab: &Lab, hosts: &[Host]) -> Result<()> {
    let [first, running, dying] = hosts else { unreachable!("three hosts") };
    with_pool(lab, hosts, &Packages::find()?)?;
    attach_workers(hosts)?;
    running.shell("install -d -o nobody /srv/db")?;
    let lines =
        DATABASE.lines().filter(|line| !line.contains("annotations:") && !line.contains("backup.qb.io"));
    let manifest = Vec::from_iter(lines).join("\n").replace("start() {", &format!("{COUNT}; start() {{"));
    first.write_file("/root/db.yaml", manifest.as_bytes(), 0o600)?;
    let start = r#"cd /root
        image=$(qb kubectl main -- -n kube-system get deployment coredns -o jsonpath='{.spec.template.spec.containers[0].image}')
        sed -i "s,IMAGE,$image," db.yaml; qb kubectl main -- apply -f db.yaml
        install -d -o qb /mnt/share; qb backup target add share /mnt/share --from h1 --yes"#;
    run(first, "a pod and a target", start)?;
    until(running, "the pod writes", "test -s /srv/db/rows")?;
    let enable = r#"fails 3 'qb backup volumes enable main' qb cluster detach main h2 --move-volumes-to h3 --confirm main
        qb backup volumes enable main --neighbours 0 --yes"#;
    run(first, "the first backup", enable)?;
    let plan = "qb cluster detach main h2 --plan | grep 'qb cluster detach main h2 --move-volumes-to'";
    until(first, "a plain detach names the command", plan)?;

    let detach = r#"qb cluster detach main h2 --move-volumes-to h3 --confirm main
        fails 1 'does not belong' qb cluster detach main h2 --move-volumes-to h3 --confirm main"#;
    run(first, "the volume leaves a machine that runs", detach)?;
    // The old folder stays, and has the pod's last write.
    let written = running.read_file("/srv/db/rows")?;
    dying.write_file("/root/expected", &[written.as_slice(), b"1\n"].concat(), 0o600)?;
    let goes_on = "cmp -n $(wc -c </root/expected) /root/expected /var/lib/qb-volumes/*/default/db/rows";
    until(dying, "the pod goes on after its last write", goes_on)?;
    run(first, "a backup of the new machine", "qb cluster backup main --yes")?;

    dying.kill()?;
    let command = "qb cluster detach main h3 --move-volumes-to h1";
    until(first, "the plan gives the machine up", &format!("{command} --plan | grep 'h3  is given up'"))?;
    let lost = format!(
        "cd /root; fails 3 'h1 --lost' {command} --confirm main
        {command} --lost --confirm main 2>said || {{ cat said; false; }}
        grep 'The backup of default/db was .* old' said; grep 'qb node revoke h3' said
        test $(cat /var/lib/qb-volumes/*/default/db/rows | wc -c) -gt {}
        {command} --lost --plan | grep 'has no volumes to move'",
        written.len()
    );
    run(first, "the volume leaves a dead machine, and only once", &lost)
}

#[test]
fn volumes_follow_when_their_machine_is_replaced() -> Result<()> {
    let lab = Lab::create("t-volmove")?;
    let hosts = lab.boot(1..=3, &Kind::kubernetes().with(["postgresql-15", "restic"]))?;
    moves(&lab, &hosts).map_err(|e| anyhow::anyhow!("{}\n{e:#}", lab.journals(40)))
}
