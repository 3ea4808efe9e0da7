//! The help of nouns and verbs after their first sentence: three examples, then explanations.

/// Of `qb` itself.
pub const ROOT: &str = "Examples:
  qb node authorize --waiting              let all waiting machines into the site
  qb cluster attach clus100 -n 3 --plan    show what attaching three nodes would do
  qb audit verify                          verify the log of all orders";
/// Of `qb up`.
pub const UP: &str = "Examples:
  sudo qb up
  sudo qb up --bundle kubeadm-1.36.2.qbb    without the internet
  sudo qb up --plan                         check and show the steps, change nothing

This machine needs the packages qb-agent and qb. It is checked before anything is changed. Interrupted,
the same command continues. At the end it prints the line that lets further machines in. The keys are
stored without a passphrase, readable by root only. `sudo qb down` removes all of it.";
/// Of `qb down`.
pub const DOWN: &str = "Examples:
  sudo qb down
  sudo qb down --confirm oslo-1
  sudo qb down --confirm oslo-1 --quiet

Deletes the clusters on this machine with all their data, the site with its keys, and what the agent
stored, backups too. The packages stay, and so do keys that you brought or that another site uses.
Refuses while other machines belong to the site.";
/// Of `qb site`.
pub const SITE: &str = "Examples:
  qb site create lyon --admin mira --name \"Mira Okafor\" --seed 10.20.1.11:7444
  qb site use lyon --add-door https://10.20.1.11:8443    reach the site through this machine
  qb site status";
/// Of `qb site backup`.
pub const SITE_BACKUP: &str = "Examples:
  qb site backup
  qb site backup /mnt/safe/lyon.backup
  qb --door https://10.20.1.11:8443 site backup lyon.backup

The backup holds the site's machines, clusters, administrators and policy, without private keys. The
data of Kubernetes clusters is not part of it: see qb cluster backup. The file is read back and
verified after writing.";
/// Of `qb site restore`.
pub const SITE_RESTORE: &str = "Examples:
  qb --door unix:/run/qb/agent/agent.sock site restore lyon.backup
  qb --door https://10.20.1.11:8443 site restore lyon.backup
  qb site resume                           after you checked what came back

The machine that you connect to starts the site again from the backup, and all others follow it.
Machines that were revoked after the backup stay revoked if any machine that answers remembers it.
The site changes no machine until you type qb site resume.";
/// Of `qb site recover`.
pub const SITE_RECOVER: &str = "Examples:
  qb site recover
  qb --door unix:/run/qb/agent/agent.sock site recover
  qb site recover --force

First shows which machines answer and how complete their logs are, then asks. The machine with the
most complete log continues the site. Voters that do not answer lose their vote; when they come
back, they follow.";
/// Of `qb node`.
pub const NODE: &str = "Examples:
  qb node list
  qb node authorize --waiting
  qb node show lyon-r1-01 -o json";
/// Of `qb node list`.
pub const NODE_LIST: &str = "Examples:
  qb node list --where 'state:waiting zone:rack-1'
  qb node list --where 'disk>80 os:debian' --sort -disk
  qb node list -o wide --watch";
/// Of `qb cluster list`.
pub const CLUSTER_LIST: &str = "Examples:
  qb cluster list
  qb cluster list --where state:ready --sort -workers
  qb cluster list -o name";
/// Of `qb cluster health`.
pub const CLUSTER_HEALTH: &str = "Examples:
  qb cluster health prod
  qb cluster health prod -o json
  qb cluster health prod --watch

Exit codes: 0 nothing is wrong, 1 something is, 4 nobody can tell, 5 it is being built or deleted.";
/// Of `qb node authorize`.
pub const AUTHORIZE: &str = "Examples:
  qb node authorize --waiting
  qb node authorize lyon-r1-01 k7mq-2v9d --plan
  qb --door relay:https://relay.example node authorize k7mq-2v9d-9x2c-tq5h

Compare each machine's fingerprint with the one that `qb-agent id` prints on it, so that no other
machine gets in. Through a relay this is required: name machines by fingerprint, or type the last
two words when asked.";
/// Of `qb cluster`.
pub const CLUSTER: &str = "Examples:
  qb cluster create clus100
  qb cluster attach clus100 -n 3
  qb cluster show clus100 --watch";
/// Of `qb cluster create`.
pub const CREATE: &str = "Examples:
  qb cluster create clus100
  qb cluster create clus100 --driver kubeadm --bundle DIGEST
  qb cluster create clus100 --pods 10.8.0.0/16 --services 10.9.0.0/16 --endpoint k8s.example.com

Networks and endpoints cannot be changed later. No node may have an address in the pod or service
network. The certificates of all API servers are valid for the endpoints. `qb cluster kubeconfig
CLUSTER --endpoint` connects through the first one; nodes do not use them.";
/// Of `qb cluster upgrade`.
pub const CLUSTER_UPGRADE: &str = "Examples:
  qb cluster upgrade clus100 --version 1.36.3 --bundle kubeadm-1.36.3.qbb --plan
  qb cluster upgrade clus100 --version 1.36.3 --bundle 3f9a51c2 --batch 4
  qb cluster upgrade clus100 --version 1.36.3 --bundle 3f9a51c2 --no-wait";
/// Of `qb cluster backup`.
pub const CLUSTER_BACKUP: &str = "Examples:
  qb cluster backup clus100
  qb cluster backup clus100 -o json
  qb cluster backup clus100 --no-wait

Every control plane node stores its own backup, readable by root only, since it holds all secrets of
the cluster. `qb cluster show CLUSTER` lists the backups.";
/// Of `qb cluster restore`.
pub const CLUSTER_RESTORE: &str = "Examples:
  qb cluster restore clus100 3f9a51c2
  qb cluster restore clus100 latest --plan
  qb cluster restore clus100 2026-03-03T17:20 --on lyon-r1-02

The other control plane nodes are reset and join again. If only one of them is left, it returns to
the pool instead, since two control plane nodes are less reliable than one. Workers and their pods
keep running.";
/// Of `qb cluster label`.
pub const CLUSTER_LABEL: &str = "Examples:
  qb cluster label clus100 lyon-r1-02 disk=ssd gpu-
  qb cluster label clus100 lyon-r1-02 topology.kubernetes.io/zone=r1
  qb cluster label clus100 lyon-r1-02 disk- --plan

KEY=VALUE sets a label, KEY- removes it. Pods select nodes by these labels. They are set again if
somebody changes them in Kubernetes, and all other labels are left alone. Keys of kubernetes.io and
k8s.io are refused, except topology.kubernetes.io/zone and region, and those that no node can give
itself: node-restriction.kubernetes.io/NAME. Only for clusters of driver kubeadm. Labels that the
site itself uses, such as zone, are set with `qb node label`.";
/// Of `qb cluster taint`.
pub const CLUSTER_TAINT: &str = "Examples:
  qb cluster taint clus100 lyon-r1-02 gpu=a100:NoSchedule
  qb cluster taint clus100 lyon-r1-02 gpu- maintenance:NoExecute
  qb cluster taint clus100 lyon-r1-02 gpu:NoSchedule-

Effects are NoSchedule, PreferNoSchedule and NoExecute, which also evicts running pods. KEY- removes
all taints with that key, KEY:EFFECT- one of them. Taints that were not set with this command stay
as they are.";
/// Of `qb cluster addon`.
pub const ADDON: &str = "Examples:
  qb cluster addon catalogue
  qb cluster addon set clus100 traefik
  qb cluster addon list clus100";
/// Of `qb cluster addon set`.
pub const ADDON_SET: &str = "Examples:
  qb cluster addon set clus100 metallb addresses=10.1.0.200-10.1.0.220 --plan=full
  qb cluster addon set clus100 traefik replicas=3
  qb cluster addon set clus100 policies -f policies.yaml

An add-on of the catalogue is downloaded with its images, signed with your publisher key and sent
to the site, unless the site has it. The command ends when its pods are ready.

A control plane node applies the objects, every ten minutes again; a Job runs once for each version.
All get the label qb.addon=NAME. An object that a new version lacks is deleted if the add-on created
it, unless it holds data or objects of others. In a manifest of your own each object needs a name,
and Secrets are refused, since it is stored in the site's log for good. Nodes must be able to pull
its images.";
/// Of `qb cluster attach`.
pub const ATTACH: &str = "Examples:
  qb cluster attach clus100 -n 3 --plan
  qb cluster attach clus100 lyon-r1-02 lyon-r2-02 --control-planes 1
  qb cluster attach clus100 --control-plane lyon-r1-02,lyon-r2-02,lyon-r3-02";
/// Of `qb cluster kubeconfig`.
pub const KUBECONFIG: &str = "Examples:
  qb cluster kubeconfig clus100 -o clus100.yaml
  qb cluster kubeconfig clus100 --merge
  qb cluster kubeconfig clus100 --endpoint api.example.com:6443 -o clus100.yaml

The file holds no secret: kubectl runs qb, which gets a certificate for one hour with your key.
Owners and operators are cluster-admin, viewers may read. Administrators who are removed from the
site lose access. With --endpoint, kubectl connects through your load balancer, which forwards TCP
to port 6443 of the control plane nodes. If you reach the site through a relay, use `qb kubectl
CLUSTER -- get nodes` instead, or `qb cluster proxy CLUSTER` with its port as --port.";
/// Of `qb cluster credential`.
pub const CREDENTIAL: &str = "Examples:
  qb cluster credential clus100
  qb cluster credential clus100 --key ana
  qb cluster credential clus100 --site lyon

The output contains the certificate's private key. The key is created on this computer and cached in
a file that only you can read, until five minutes before the certificate expires.";
/// Of `qb cluster proxy`.
pub const PROXY: &str = "Examples:
  qb cluster proxy clus100
  qb cluster proxy clus100 --port 16443
  qb --door relay:https://relay.example cluster proxy clus100 --port 16443

For tools other than kubectl. The connection is encrypted between this computer and a node of the
site, also through a relay. Clients still need a certificate: see `qb cluster kubeconfig`.";
/// Of `qb kubectl`.
pub const KUBECTL: &str = "Examples:
  qb kubectl clus100 -- get nodes
  qb kubectl clus100 -- logs -f deploy/web
  qb kubectl clus100 -- port-forward svc/web 8080:80

Runs the kubectl of your PATH, or the program that the variable KUBECTL names, and returns its exit
code. It connects through an encrypted tunnel to a node of the site, also through a relay.";
/// Of `qb preflight`.
pub const PREFLIGHT: &str = "Examples:
  qb preflight lyon-r1-03 lyon-r3-02
  qb preflight clus100
  qb preflight explain NET-ONE-WAY

Attaching nodes and upgrading a cluster begin with the same checks. Errors stop them, unless you
continue with --ignore CODE. Running clusters are checked every hour.";
/// Of `qb intent`.
pub const INTENT: &str = "Examples:
  qb intent list
  qb intent show 01K9P4XW --watch
  qb intent withdraw 01K9P4XW";
/// Of `qb intent approve`.
pub const INTENT_APPROVE: &str = "Examples:
  qb intent approve 01K9P6QH --plan
  qb intent approve 01K9P6QH
  qb intent approve 01K9P6QH --key ana

Prints the whole intent before it asks you to sign. `qb intent list` and `qb site status` show which
intents wait for your signature.";
/// Of `qb site time`.
pub const SITE_TIME: &str = "Examples:
  qb site time assert
  qb site time reset --plan
  qb site time reset --confirm lyon

The site has a time of its own, on which a majority of its voters agrees. Correct the machines'
clocks first, for instance with `timedatectl set-ntp true`. Use assert if all clocks were behind,
and reset if the site's time went far ahead. After a reset, the site refuses everything that was
signed before.";
/// Of `qb backup`.
pub const BACKUP: &str = "Examples:
  qb backup list prod
  qb backup save 3f9a51c2 -o /mnt/safe/prod.backup
  sudo qb backup adopt prod.backup --with spare

Control plane nodes back up their cluster every day. Two other machines of the site keep copies of
the newest backups, sealed to the site's recovery keys, or to its owners' keys while it has none.
`qb cluster backup` takes one now, and `qb cluster restore` goes back to one on a running cluster.";
/// Of `qb backup adopt`.
pub const BACKUP_ADOPT: &str = "Examples:
  sudo qb backup adopt prod.backup --with spare
  sudo qb backup adopt /mnt/safe/prod.backup --with lyon
  sudo qb backup adopt prod.backup --with spare --quiet

For a cluster whose control plane nodes are all lost. The next cluster of the same name that begins
on this machine has the objects, secrets and authorities of the backup. The contents of volumes are
not part of it. `qb key from-paper` makes a recovery key from its words.";
/// Of `qb recovery`.
pub const RECOVERY: &str = "Examples:
  qb key new spare --kind recovery
  qb recovery set KEY,KEY,KEY --threshold 2
  qb recovery use mira=KEY --with spare

Recovery keys can replace all owners at once, and open copies of clusters' backups. Keep them
offline, on paper (`qb key paper`). If owners change them, the old ones stay valid for 72 hours, so
that a stolen owner's key cannot lock you out.";
/// Of `qb recovery use`.
pub const RECOVERY_USE: &str = "Examples:
  qb recovery use mira=KEY --with spare
  qb recovery use mira=KEY ana=KEY --with spare --recovery-keys KEY --threshold 1
  qb recovery use mira=KEY --with spare -o lyon.recover.json

KEY is the public key of a new owner, as `qb key export-public` prints it on their computer. All
present owners are removed, and their keys are never accepted again. Operators and viewers stay. If
several recovery keys must sign, this writes a file for the next one, who runs
`qb recovery sign FILE --with NAME`. On a machine of the site you need no login.";
/// Of `qb intent release`.
pub const INTENT_RELEASE: &str = "Examples:
  qb intent list
  qb intent release 01K9P6QH --plan
  qb intent release 01K9P6QH";
/// Of `qb bundle`.
pub const BUNDLE: &str = "Examples:
  qb bundle list
  qb bundle build --version 1.36 -o k8s-1.36.qbb
  qb bundle push k8s-1.36.qbb";
/// Of `qb release`.
pub const RELEASE: &str = "Examples:
  qb release list
  qb release list --all
  qb release list -o json";
/// Of `qb agent`.
pub const AGENT: &str = "Examples:
  qb agent list
  qb agent upgrade agent-0.2.0.qbb --first lyon-r1-01 --plan
  qb agent stop";
/// Of `qb bundle trust`.
pub const BUNDLE_TRUST: &str = "Examples:
  qb bundle trust acme KEY --plan
  qb bundle trust acme KEY
  qb bundle distrust KEY";
/// Of `qb bundle floor`.
pub const BUNDLE_FLOOR: &str =
    "Clusters with an older version keep running and can be upgraded, but no node can join them any more.

Examples:
  qb bundle floor kubeadm v1.21.14
  qb bundle floor kubeadm none
  qb bundle floor";
/// Of `qb admin`.
pub const ADMIN: &str = "Examples:
  qb admin list
  qb admin add ana --name \"Ana Ruiz\" --role owner --public-key KEY
  qb admin add-key ana KEY --class browser";
/// Of `qb relay`.
pub const RELAY: &str = "Examples:
  qb relay add https://relay.example --relay-key KEY --org acme
  qb relay list
  qb --door relay:https://relay.example node list";
/// Of `qb session`.
pub const SESSION: &str = "Examples:
  qb session list
  qb --door relay:https://relay.example session list
  qb session end 5c1e09a7d3b2f846";
/// Of `qb package`.
pub const PACKAGE: &str = "Examples:
  qb package line
  qb package verify qb-agent_0.1.0-1_lyon_amd64.deb --vendor qb-agent_0.1.0-1_amd64.deb
  qb package build --vendor qb-agent_0.1.0-1_amd64.deb --seed 10.20.1.11:7444";
/// Of `qb token`.
pub const TOKEN: &str = "Examples:
  qb token mint --uses 20 --expires 8h --host 'lyon-r1-*' -o rack1.token
  qb token list
  qb token revoke 9rtx-e5m1";
/// Of `qb key`.
pub const KEY: &str = "Examples:
  qb key list
  qb key new ana
  qb key export-public ana";
/// Of `qb policy`.
pub const POLICY: &str = "Examples:
  qb policy show
  qb policy set --voters all
  qb policy set --browser-actions none";
/// Of `qb alert`.
pub const ALERT: &str = "Examples:
  qb alert list
  qb alert list --watch
  qb alert list -o json";
/// Of `qb heal`.
pub const HEAL: &str = "Examples:
  qb heal status
  qb heal set --cordon-after 5m --replace-after 30m
  qb heal pause";
/// Of `qb audit`.
pub const AUDIT: &str = "Examples:
  qb audit list
  qb audit export -o lyon.audit
  qb audit verify lyon.audit";
/// Of `qb events`.
pub const EVENTS: &str = "Examples:
  qb events
  qb events --max 10
  qb events -o json";
/// Of `qb portal`.
pub const PORTAL: &str = "Examples:
  qb portal
  qb portal --port 8499 --no-browser
  qb --door relay:https://relay.example portal";
/// Of `qb doctor`.
pub const DOCTOR: &str = "Examples:
  qb doctor
  qb doctor --site lyon
  qb doctor --door https://10.20.1.11:8443";
/// Of `qb completion`.
pub const COMPLETION: &str = "Examples:
  qb completion bash > /etc/bash_completion.d/qb
  qb completion zsh > ~/.zfunc/_qb
  qb completion fish > ~/.config/fish/completions/qb.fish";

/// Of `qb support`.
pub const SUPPORT: &str = "Examples:
  qb support bundle
  qb support bundle lyon.json
  qb support bundle --no-logs";
