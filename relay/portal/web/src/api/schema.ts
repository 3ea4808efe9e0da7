// Generated from relay/portal/openapi.json by `npm run types`. Do not edit.

export type paths = Record<string, never>;
export type webhooks = Record<string, never>;
export interface components {
    schemas: {
        /** @description The clusters that the caller may use, with the signed documents that prove their control plane nodes. */
        AccessView: {
            /** @description The signed charter, as JSON text. */
            charter: string;
            /** @description The clusters, in the order of their names. */
            clusters: components["schemas"]["ClusterAccessView"][];
            /** @description Whether the caller has no role at the site, and gets only the clusters and grants of their groups. */
            limited: boolean;
            /** @description The entries of the trust log that are older than the newest admission, oldest first. */
            trust: components["schemas"]["CitedIntent"][];
            /**
             * Format: int32
             * @description Version of this document: 1.
             */
            v: number;
        };
        /**
         * @description State of an add-on.
         * @enum {string}
         */
        AddonState: "waits" | "applied" | "failed";
        /** @description An add-on of a cluster. */
        AddonView: {
            /** @description The digest of that version's bundle. */
            bundle?: string | null;
            /** @description The intent that set or removed it. */
            intent: string;
            /** @description The Kubernetes versions that it supports, such as `1.32-1.35` or `1.25-`. */
            kubernetes?: string | null;
            /**
             * Format: int32
             * @description Number of lines of its manifest.
             */
            lines: number;
            /** @description Name. */
            name: string;
            /** @description What to do about the error; empty if there is none. */
            remedy: string;
            /** @description True if it is being removed. */
            removed: boolean;
            /**
             * Format: int64
             * @description When this state began.
             */
            since: number;
            /** @description State. */
            state: components["schemas"]["AddonState"];
            /** @description The error, or what it waits for; empty if there is nothing to say. */
            text: string;
            /** @description The values that it was given, as `NAME=VALUE`. */
            values?: string[];
            /** @description Its version, if it is an add-on of the catalogue. */
            version?: string | null;
        };
        /** @description A key of an administrator. */
        AdminKeyView: {
            /** @description Where the key is stored. */
            class: components["schemas"]["KeyClass"];
            /**
             * Format: int64
             * @description When it expires; none if it does not.
             */
            expires: number | null;
            /** @description Fingerprint. */
            fingerprint: string;
            /** @description The key. */
            key: string;
        };
        /** @description An administrator. */
        AdminView: {
            /** @description Id. */
            admin: string;
            /**
             * Format: int64
             * @description Generation, which a new intent may expect.
             */
            generation: number;
            /** @description Keys. */
            keys: components["schemas"]["AdminKeyView"][];
            /** @description The person's name. */
            name: string;
            /** @description Role. */
            role: components["schemas"]["Role"];
        };
        /** @description A machine that can be adopted. */
        AdoptableNode: {
            /** @description Its name in Kubernetes. */
            name: string;
            /** @description The node's key. */
            node: string;
            /** @description Its role. */
            role: components["schemas"]["NodeRole"];
        };
        /** @description The cluster that machines run, as they report it. */
        AdoptableView: {
            /** @description The machines, in the sequence of the order. */
            nodes: components["schemas"]["AdoptableNode"][];
            /** @description Its version of Kubernetes. */
            version: string;
        };
        /**
         * @description What qb does for an adopted cluster.
         * @enum {string}
         */
        AdoptionState: "watched" | "managed";
        /**
         * @description State of an upgrade of the agents.
         * @enum {string}
         */
        AgentUpgradeState: "rolling" | "halted" | "done";
        /** @description An upgrade of all agents. `NodeView` has the state of each node. */
        AgentUpgradeView: {
            /**
             * Format: int32
             * @description Number of nodes that are upgraded at the same time.
             */
            batch: number;
            /** @description Digest of the bundle's manifest. */
            bundle: string;
            /**
             * Format: int32
             * @description Number of nodes that run the new version.
             */
            done: number;
            /** @description Names of the nodes that are upgraded first. */
            first: string[];
            /** @description The intent that ordered it. */
            intent: string;
            /**
             * Format: int32
             * @description Number of nodes of the site.
             */
            nodes: number;
            /**
             * Format: int64
             * @description When this state began.
             */
            since: number;
            /** @description State. */
            state: components["schemas"]["AgentUpgradeState"];
            /** @description The new version. */
            version: string;
            waiting_on: components["schemas"]["WaitingOn"] | null;
        };
        /** @description A site's alert rules and silences. */
        AlertRulesView: {
            /** @description All rules, by layer and code. */
            rules: components["schemas"]["RuleView"][];
            /** @description The silences that have not ended. */
            silences: components["schemas"]["SilenceView"][];
            /**
             * Format: int32
             * @description Version of this document: 1.
             */
            v: number;
        };
        /** @description An alert. */
        AlertView: {
            /** @description The administrator who acknowledged it. */
            acknowledged_by: string | null;
            /** @description `host`, `kubernetes`, `add-on`, `qb`, or `relay` for alerts that the relay raises itself. */
            layer: string;
            /** @description The command to start with, after `on HOST: ` if it has to run on a certain machine. */
            remedy: string | null;
            /**
             * Format: int64
             * @description When it was resolved; none while it fires.
             */
            resolved: number | null;
            /** @description Name of the rule, such as `node-silent`. It never changes. */
            rule: string;
            /** @description `critical` or `warning`. */
            severity: string;
            silenced: components["schemas"]["SilenceView"] | null;
            /**
             * Format: int64
             * @description When it began to fire.
             */
            since: number;
            /** @description Name of the node, cluster or site. */
            subject: string;
            /** @description What is wrong, as a sentence without its subject. */
            text: string;
        };
        /** @description The signatures of an intent that needs several. */
        ApprovalsView: {
            /** @description Administrators who signed. */
            by: string[];
            /**
             * Format: int64
             * @description When the intent expires, by the site's time.
             */
            ends: number;
            /** @description The signed envelope, which others read and sign. Lists leave it out. */
            envelope?: string | null;
            /**
             * Format: int32
             * @description Number of authorized administrators who signed.
             */
            have: number;
            /** @description Administrators who may still sign. */
            missing: string[];
            /**
             * Format: int32
             * @description Number of administrators who have to sign.
             */
            need: number;
        };
        /** @description A checkpoint that the voters signed, and everything that verifies it from the charter on. */
        Attestation: {
            /** @description The signed charter, as JSON text. */
            charter: string;
            checkpoint: components["schemas"]["SignedBody"] | null;
            /** @description The signed intent that founded the site, as JSON text; none before that. */
            founding: string | null;
            /** @description The intents that authorized the present voters, without the founding intent. */
            roster: components["schemas"]["CitedIntent"][];
            /** @description The trust log, oldest entry first. */
            trust: components["schemas"]["CitedIntent"][];
            /**
             * Format: int32
             * @description Version of this document: 1.
             */
            v: number;
            /** @description The changes from the first voters to the present ones, oldest first. */
            voters: components["schemas"]["SignedBody"][];
            /** @description Why there is no newer checkpoint, according to the node that answers. This text is not signed. */
            why: string | null;
        };
        /** @description A part of the audit log, with everything that is needed to verify it offline. */
        AuditExport: {
            /** @description The signed charter, as JSON text. */
            charter: string;
            /** @description The head of the audit chain at the node that answers. */
            head: string;
            /** @description The records, in order. */
            records: components["schemas"]["AuditView"][];
            /** @description Id of the site. */
            site: string;
            /**
             * Format: int32
             * @description Version of this document: 1.
             */
            v: number;
        };
        /** @description An audit record. */
        AuditView: {
            /**
             * Format: int64
             * @description When it was applied, by the site's time.
             */
            at: number;
            /** @description Id of the administrator or name of the node that signed it. */
            by: string;
            /** @description Digest of the signed bytes. */
            digest: string;
            /** @description Head of the audit chain after this record. */
            head: string;
            /**
             * Format: int64
             * @description Index in the Raft log.
             */
            index: number;
            /**
             * Format: int64
             * @description Number of the record, from 1.
             */
            number: number;
            /** @description `accepted`, `pending` or `rejected: CODE`. */
            outcome: string;
            /** @description The whole record in its binary form (postcard) as base64, to verify the chain. */
            record: string;
            /** @description What was ordered, as a sentence. */
            sentence: string;
        };
        /** @description A certificate authority of a cluster. */
        AuthorityView: {
            /**
             * Format: int64
             * @description When it expires.
             */
            ends: number;
            /** @description Its file below `/etc/kubernetes`. */
            file: string;
        };
        /** @description When backups are taken, and where they go. */
        BackupTargetsView: {
            schedule: components["schemas"]["ScheduleView"] | null;
            /** @description The targets, by name. */
            targets: components["schemas"]["TargetView"][];
            /**
             * Format: int32
             * @description Version of this document: 1.
             */
            v: number;
        };
        /** @description A backup of a cluster's etcd. The snapshot holds all secrets of the cluster and never leaves its node. */
        BackupView: {
            /** @description The intent that ordered it; none for scheduled backups. */
            asked: string | null;
            /**
             * Format: int64
             * @description Size of the snapshot in bytes.
             */
            bytes: number;
            /** @description SHA-256 of the snapshot. */
            digest: string;
            /**
             * Format: int64
             * @description Number of etcd keys, counted when the snapshot was verified.
             */
            keys: number | null;
            /**
             * Format: int64
             * @description etcd's revision in the snapshot.
             */
            revision: number;
            /**
             * Format: int64
             * @description When it was made, by the node's clock.
             */
            taken: number;
            /** @description The cluster's Kubernetes version at the time of the backup. */
            version: string | null;
        };
        /** @description The progress of an upload to a site. */
        BundleProgress: {
            /** @description Whether the site has the bundle's head. If not, send it: chunks are ignored until then. */
            begun: boolean;
            bundle: components["schemas"]["BundleView"] | null;
            /** @description The numbers of the next chunks to send. If there are none, send an empty piece. */
            missing: number[];
            /**
             * Format: int32
             * @description How many chunks the site has of a bundle that is not complete yet.
             */
            stored: number;
        };
        /** @description A bundle that the site stores or refers to. */
        BundleView: {
            /** @description Digest of its manifest. */
            digest: string;
            /** @description Name: the driver that uses it. */
            name: string;
            /** @description Name of its publisher; none if the site does not accept the publisher. */
            publisher: string | null;
            /**
             * Format: int64
             * @description Size in bytes.
             */
            size: number;
            /** @description Version. */
            version: string;
        };
        /** @description A port that another program uses. */
        BusyPort: {
            /** @description The program, such as `nginx (process 812)`, or the error of the system if the program is not known. */
            by: string;
            /**
             * Format: int32
             * @description Index in `ports`.
             */
            port: number;
        };
        /** @description CPU, memory and pod capacity. */
        CapacityView: {
            /**
             * Format: int64
             * @description Thousandths of a core.
             */
            cpu_milli: number;
            /**
             * Format: int64
             * @description Memory in bytes.
             */
            memory_bytes: number;
            /**
             * Format: int64
             * @description Pods.
             */
            pods: number;
        };
        /** @description A site's maintenance, drain and healing policies, the state of healing, and the queue. */
        CareView: {
            /** @description The site's policy for drains. Agents before 0.3.0 leave it out. */
            drains?: components["schemas"]["DrainPolicyView"];
            /** @description How the site handles unhealthy nodes. */
            healing: components["schemas"]["HealingView"];
            /** @description When nodes may be drained, rebooted or updated. */
            maintenance: components["schemas"]["MaintenancePolicyView"];
            queue?: components["schemas"]["QueueView"] | null;
            /**
             * Format: int32
             * @description Version of this document: 1.
             */
            v: number;
        };
        /** @description A request for a client certificate, with the grant that allows it. */
        CertificateRequest: {
            /** @description The envelope of a signed grant whose target is `certificate`, with the SHA-256 of the request. */
            grant: string;
            /** @description The certificate request: PKCS #10 in DER form, as base64. The site decides on name and groups. */
            request: string;
            /** @description The X25519 secret of the grant's `client_key`, as base64. Make a new one for each grant. */
            tunnel_secret: string;
        };
        /** @description A client certificate for a cluster. */
        CertificateView: {
            /** @description The cluster's certificate authority as PEM. */
            authority: string;
            /** @description The certificate as PEM. */
            certificate: string;
            /**
             * Format: int64
             * @description When the certificate expires, in milliseconds since 1970.
             */
            expires_ms: number;
            /**
             * Format: int32
             * @description Version of this form: 1.
             */
            v: number;
        };
        /** @description A notification channel for alerts. */
        ChannelView: {
            /**
             * Format: int32
             * @description For how many minutes an alert must have fired without an acknowledgement.
             */
            after_minutes: number;
            /**
             * Format: int32
             * @description Minutes without a message after which a heartbeat is sent; 0 for never.
             */
            alive_minutes: number;
            /** @description The clusters whose alerts are sent; empty for all alerts. */
            clusters: string[];
            /** @description Why the last try failed. */
            error: string | null;
            for_relays: components["schemas"]["SignedChannelView"] | null;
            /** @description When alerts are sent; empty for always. */
            hours: string;
            /** @description What receives the alerts, such as `mail` or `slack`. */
            kind: string;
            /** @description Its name. */
            name: string;
            /**
             * Format: int32
             * @description After how many minutes it is sent again; 0 for never.
             */
            repeat_minutes: number;
            /** @description The machines that send. */
            senders: string[];
            /**
             * Format: int64
             * @description When the server last accepted a message.
             */
            sent: number | null;
            /** @description The minimum severity that is sent. */
            severity: string;
            /** @description Whether a test message was asked for and not tried yet. */
            testing: boolean;
            /** @description The recipients of mails. */
            to: string[];
            /** @description The server, without any secret. */
            url: string;
            /**
             * Format: int32
             * @description Version of this document: 1.
             */
            v: number;
        };
        /** @description An intent and its place in the audit chain. */
        CitedIntent: {
            /** @description The signed intent, as JSON text. */
            envelope: string;
            /**
             * Format: int64
             * @description Number of its audit record.
             */
            index: number;
            /**
             * Format: int64
             * @description When it was applied, by the site's time.
             */
            log_time: number;
        };
        /**
         * @description What ends a wait: it ends by itself, a person has to act, or it never ends.
         * @enum {string}
         */
        Clears: "itself" | "person" | "never";
        /** @description How a cluster is reached, and which roles were granted in it. */
        ClusterAccessView: {
            /** @description The intents that authorized the nodes at which its tunnels end. */
            admissions: components["schemas"]["CitedIntent"][];
            /** @description The URL of an API server; none until one serves. */
            endpoint: string | null;
            /** @description The grants in force. */
            grants: components["schemas"]["GrantView"][];
            /** @description `HOST:PORT` of the cluster's first load balancer. */
            load_balancer: string | null;
            /** @description Its name. */
            name: string;
            /** @description Whether it only simulates Kubernetes. */
            rehearsal: boolean;
        };
        /**
         * @description State of a cluster.
         * @enum {string}
         */
        ClusterState: "empty" | "preflight" | "initializing" | "ready" | "degraded" | "upgrading" | "deleting" | "releasing";
        /**
         * @description State of a cluster's upgrade.
         * @enum {string}
         */
        ClusterUpgradeState: "rolling" | "halted" | "done";
        /** @description The last upgrade of a cluster. */
        ClusterUpgradeView: {
            /**
             * Format: int32
             * @description Number of workers that are upgraded at the same time.
             */
            batch: number;
            /** @description Digest of the manifest of the bundle with the new version. */
            bundle: string;
            /**
             * Format: int32
             * @description Number of members that run the new version.
             */
            done: number;
            /** @description The intent that ordered it. */
            intent: string;
            /**
             * Format: int64
             * @description When this state began.
             */
            since: number;
            /** @description State. */
            state: components["schemas"]["ClusterUpgradeState"];
            /** @description The new version. */
            version: string;
        };
        /** @description A cluster. */
        ClusterView: {
            /** @description Add-ons, including those that are being removed. */
            addons: components["schemas"]["AddonView"][];
            adopted?: components["schemas"]["AdoptionState"] | null;
            /** @description Digest of the bundle's manifest. */
            bundle: string;
            /** @description Driver: `kubeadm` or `rehearsal`. */
            driver: string;
            /** @description Address of the Kubernetes API server; none before it runs. */
            endpoint: string | null;
            /** @description Findings of the last preflight. */
            findings: components["schemas"]["Finding"][];
            /**
             * Format: int64
             * @description Generation, which a new intent may expect.
             */
            generation: number;
            /** @description The roles that admins were granted in it. */
            grants: components["schemas"]["GrantView"][];
            groups?: components["schemas"]["GroupsView"] | null;
            kubernetes: components["schemas"]["KubernetesView"] | null;
            /** @description Members, control plane nodes first. */
            members: components["schemas"]["MemberView"][];
            /** @description Name. */
            name: string;
            /** @description The options that are set, each as `NAME=VALUE`. */
            options: string[];
            /** @description The options that a compromised key changed. `options` has the values that apply during the hold. Left out if empty. */
            options_held?: string[];
            /** @description Why the options are not applied yet; none once all nodes have them. */
            options_wait: string | null;
            registries?: components["schemas"]["RegistriesView"] | null;
            /** @description True if the driver runs stand-in processes and not Kubernetes. */
            rehearsal: boolean;
            rotation?: components["schemas"]["RotationView"] | null;
            settings: components["schemas"]["Settings"] | null;
            /**
             * Format: int64
             * @description When this state began.
             */
            since: number;
            /** @description Stages of the running change, in order. */
            stages: components["schemas"]["StageView"][];
            /** @description State. */
            state: components["schemas"]["ClusterState"];
            upgrade: components["schemas"]["ClusterUpgradeView"] | null;
            /**
             * Format: int32
             * @description Version of this document: 1.
             */
            v: number;
            /** @description Version of Kubernetes, or of the driver's stand-ins. */
            version: string;
            waiting_on: components["schemas"]["WaitingOn"] | null;
        };
        /** @description A backup at a target. */
        CopyView: {
            /** @description The cluster; none for the site's own state. */
            cluster: string | null;
            /** @description The name of its file. */
            name: string;
            /**
             * Format: int64
             * @description Its size in bytes.
             */
            size: number;
            /**
             * Format: int64
             * @description When it was taken, in whole seconds.
             */
            taken: number;
        };
        /** @description Number of nodes in each state. */
        Counts: {
            /**
             * Format: int32
             * @description Nodes in clusters.
             */
            attached: number;
            /**
             * Format: int32
             * @description Nodes that are leaving their cluster.
             */
            detaching: number;
            /**
             * Format: int32
             * @description Nodes in the pool.
             */
            pool: number;
            /**
             * Format: int32
             * @description Machines that wait to be authorized.
             */
            waiting: number;
        };
        /** @description The node that answers. */
        DoorView: {
            /** @description Version of its agent. */
            agent: string;
            /** @description Name. */
            host: string;
            /** @description The node's key. */
            node: string;
        };
        /** @description A release of Kubernetes that a node can download. */
        DownloadableView: {
            /** @description For which machines: `amd64`, `arm64`. */
            architectures: string[];
            /** @description Whether new clusters get it unless another is chosen. */
            default: boolean;
            /** @description Its last day with support, as `2027-06-28`; empty if that is not known. */
            end_of_support: string;
            /** @description Its versions and digests, for `entry` in the request. */
            entry: string;
            /** @description The release. */
            version: string;
        };
        /** @description A publisher's request that a node download a release. */
        DownloadRequest: {
            /** @description The envelope of the bundle's manifest, as text: the publisher signs it when the download is `built`. */
            manifest?: string | null;
            /** @description The signed request, an envelope of `download.v1+json`, as text. */
            request: string;
        };
        /**
         * @description How far a download is.
         * @enum {string}
         */
        DownloadState: "downloading" | "built" | "storing" | "stored" | "failed";
        /** @description A release that a node downloads. */
        DownloadView: {
            /** @description Architecture: `amd64` or `arm64`. */
            arch: string;
            /**
             * Format: int64
             * @description Bytes that are downloaded.
             */
            done: number;
            /** @description Why it failed. */
            error: string | null;
            /** @description The manifest to sign, as text, when the bundle is built. */
            manifest: string | null;
            /** @description The node's signature of that manifest, as base64. Left out before release 0.3.0. */
            manifest_signature?: string | null;
            /** @description The node. */
            node: string;
            /** @description What to do about that. */
            remedy: string | null;
            /** @description How far it is. */
            state: components["schemas"]["DownloadState"];
            /**
             * Format: int64
             * @description Total bytes to download, as far as known.
             */
            total: number;
            /**
             * Format: int32
             * @description Version of this document: 1.
             */
            v: number;
            /** @description The release. */
            version: string;
        };
        /** @description Drain options for orders that do not set their own. Null means the built-in default. */
        DrainPolicyView: {
            /** @description Whether pods with `emptyDir` volumes are evicted. */
            delete_emptydir_data: boolean | null;
            /** @description Whether pods without a controller are evicted, except by upgrades. */
            force: boolean | null;
            /** @description What happens on timeout: `undo` or `delete`. */
            on_timeout: string | null;
            /**
             * Format: int32
             * @description Seconds without progress after which a drain times out.
             */
            timeout_s: number | null;
        };
        /** @description A DSSE envelope: the signed bytes, their type and the signatures. */
        Envelope: {
            /** @description The signed bytes as base64, standard alphabet, padded. */
            payload: string;
            /** @description Type of the bytes, such as `application/vnd.qb.intent.v1+json`. */
            payloadType: string;
            /** @description 1 to 16 signatures. */
            signatures: components["schemas"]["EnvelopeSignature"][];
        };
        /** @description One signature of an envelope. */
        EnvelopeSignature: {
            /** @description `ed25519:` or `sk-ed25519:` and the key. It is a hint and not verified. */
            keyid: string;
            /**
             * @description The signature as base64, standard alphabet, padded. It signs `DSSEv1 LEN(payloadType) payloadType LEN(payload) payload`,
             *     with the decoded payload, and lengths in bytes as decimal numbers.
             */
            sig: string;
        };
        /** @description The etcd member of a control plane node. */
        EtcdView: {
            /** @description Whether it answers, with or without a quorum. */
            answers: boolean;
            /** @description Whether the cluster's etcd has lost its quorum. */
            needs_recovery: boolean;
            replacement: components["schemas"]["ReplacementView"] | null;
        };
        /** @description An event: a message of the event stream, a line of `qb events`. */
        Event: {
            /**
             * Format: int64
             * @description When it happened.
             */
            at: number;
            /** @description `intent`, `node`, `cluster`, `raft`, `mesh`, `alert` or `step`. */
            kind: string;
            /**
             * Format: int64
             * @description Number of the event at the door that answers; the `id` in the event stream.
             */
            seq: number;
            /** @description Name of the node, cluster or intent. */
            subject: string;
            /** @description What happened, as a sentence without its subject. */
            text: string;
        };
        /** @description Hardware and software of a machine, as its agent reports them. */
        Facts: {
            /** @description Addresses of the machine. The agent listens on the first. */
            addresses: string[];
            /** @description Version of the agent. */
            agent: string;
            /** @description `x86_64` or `aarch64`. */
            arch: string;
            /**
             * Format: int32
             * @description Number of logical processors.
             */
            cores: number;
            /**
             * Format: int64
             * @description Size in bytes of the file system with the agent's state.
             */
            disk_bytes: number;
            /**
             * Format: int64
             * @description Free bytes on that file system.
             */
            disk_free_bytes: number;
            /** @description Host name. */
            host: string;
            /** @description Kernel release. */
            kernel: string;
            /**
             * Format: int64
             * @description Memory in bytes.
             */
            memory_bytes: number;
            /** @description Name and version of the operating system. */
            os: string;
            /** @description Failure domain; empty if not known. */
            zone: string;
        };
        /** @description A failing object, with its last log lines. */
        FailureView: {
            /** @description The last lines of the failing container, for the first ten pods. */
            lines: string[];
            /** @description What and why. */
            trouble: components["schemas"]["TroubleView"];
        };
        /** @description An unreachable voter. */
        FencedView: {
            /**
             * Format: int64
             * @description Milliseconds since another member last had contact with it; none if that was more than a minute ago.
             */
            heard_ms: number | null;
            /** @description The node's name. */
            host: string;
            /** @description The node's key. */
            node: string;
        };
        /** @description A problem that preflight found. */
        Finding: {
            /** @description Code of the finding, such as `NET-REFUSED`. Codes never change. */
            code: string;
            /** @description The value that was found, such as `1 core`. */
            found: string;
            /** @description The command that helps, and where to run it. */
            remedy: string;
            /** @description Severity. */
            severity: components["schemas"]["Severity"];
            /** @description Name of the node, or `a > b` for the connection from a to b. */
            subject: string;
            /** @description What is wrong, as a sentence without its subject. */
            text: string;
            /** @description The value that is needed, such as `2 cores`. */
            wanted: string;
        };
        /** @description Appends an entry to a fleet log, or adds signatures to one that waits for approvals. */
        FleetAppend: {
            /** @description The entry's envelope, as JSON text. */
            entry: string;
            /** @description The parts of an order that names their root, as JSON text. They may be left out if the relay has them already. */
            parts?: string | null;
        };
        /** @description Adds archived entries to a log that was restored without them. */
        FleetArchive: {
            /**
             * @description The envelopes of consecutive entries that end just before `complete_from` of the last response, as JSON text. Others
             *     are ignored. Send none to learn that number.
             */
            entries: string[];
        };
        /** @description How much a relay has of a fleet log. */
        FleetArchiveView: {
            /**
             * Format: int64
             * @description The sequence number from which it has every entry; 0 if it has the whole log.
             */
            complete_from: number;
            /**
             * Format: int32
             * @description Version of this document: 1.
             */
            v: number;
        };
        /** @description A bundle of a fleet. */
        FleetBundleView: {
            /** @description The digest of its manifest, as the uploader named it. */
            digest: string;
            /** @description The first bytes of the file, which hold the manifest and its signature, as base64. */
            head: string;
            /**
             * Format: int64
             * @description How many of these were uploaded.
             */
            received: number;
            /**
             * Format: int64
             * @description The size of its file in bytes.
             */
            size: number;
        };
        /** @description Registers sites that are not founded yet to their fleet's org. The fleet log must list them. */
        FleetCharters: {
            /** @description The envelopes of at most 200 charters, as JSON text. */
            charters: string[];
        };
        /** @description Stores a checkpoint: a person's word for which entries of a fleet log are in force. */
        FleetCheckpoint: {
            /** @description Its envelope, as JSON text. */
            checkpoint: string;
        };
        /** @description A checkpoint with a page of the entries that it names. */
        FleetCheckpointView: {
            /** @description Its envelope, as JSON text; null if the relay has none that suits the session's key. */
            checkpoint: string | null;
            /** @description The envelopes of its entries from the requested sequence number on, as JSON text. */
            entries: string[];
            /** @description Whether it names further entries. */
            more: boolean;
            /**
             * Format: int32
             * @description Version of this document: 1.
             */
            v: number;
        };
        /** @description A page of a site's copy of its fleet's log. The site has not verified it. */
        FleetCopyView: {
            /**
             * @description The envelope of an owner's checkpoint, as JSON text. The copy has the entries that it names, and all later ones. Null
             *     if the copy has every entry.
             */
            checkpoint: string | null;
            /** @description The envelopes of this page, as JSON text. */
            entries: string[];
            /** @description The fleet's id. */
            fleet: string;
            /** @description The digest of that entry. */
            head: string;
            /**
             * Format: int64
             * @description The `offset` of the next page; null on the last.
             */
            next: number | null;
            /** @description The digest of the last change of people that the site has verified; null before it has any. */
            people: string | null;
            /**
             * Format: int64
             * @description The sequence number of the copy's last entry.
             */
            seq: number;
            /**
             * Format: int32
             * @description Version of this document: 1.
             */
            v: number;
        };
        /** @description A page of a fleet log. */
        FleetLogView: {
            /** @description The envelopes from the requested sequence number on, as JSON text. */
            entries: string[];
            /**
             * Format: int64
             * @description The number of entries in the whole log.
             */
            length: number;
            /**
             * Format: int32
             * @description Version of this document: 1.
             */
            v: number;
        };
        /** @description What a piece needs if archived entries are missing. The last piece has no entries, but `checkpoint` and `live`. */
        FleetPartialLog: {
            /**
             * Format: int64
             * @description The sequence number of the last entry of the piece before. With 0, the relay discards earlier pieces.
             */
            after: number;
            /** @description The envelope of a checkpoint of the log's last entry by an owner of all sites, as JSON text. */
            checkpoint?: string | null;
            /** @description The sequence numbers of the entries that the checkpoint names. */
            live: number[];
        };
        /** @description What an order holds for each site. */
        FleetPartsView: {
            /** @description The parts as they were uploaded, as JSON text. */
            parts: string;
        };
        /** @description An entry that waits for the signatures of more owners. */
        FleetPendingView: {
            /** @description Its envelope with the valid signatures so far, as JSON text. */
            entry: string;
            /** @description The digest of its payload. */
            id: string;
        };
        /** @description Asks for the membership proofs of sites. */
        FleetProofsRequest: {
            /** @description At most 200 sites. The answer ends once it has 24 MiB; ask again for the others then. */
            sites: string[];
        };
        /** @description The proof that the signer of a site's report is a member of the site. */
        FleetProofView: {
            /** @description The proof, as JSON text. */
            proof: string;
            /** @description The site. */
            site: string;
        };
        /** @description Creates a fleet at a relay. */
        FleetRegistration: {
            /** @description The envelope of entry 0 of the fleet log, as JSON text. */
            entry: string;
            /** @description The org that the fleet and its sites belong to. */
            org: string;
            restore?: components["schemas"]["FleetRestore"] | null;
        };
        /** @description The latest reports of a fleet's sites. */
        FleetReportsView: {
            /**
             * Format: int64
             * @description The relay's time. Pass it as `since` to get only the sites that have reported or lost their link in the meantime.
             */
            now_ms: number;
            /** @description The sites that the session's key may see, by id. */
            sites: components["schemas"]["FleetSiteView"][];
            /**
             * Format: int32
             * @description Version of this document: 1.
             */
            v: number;
        };
        /** @description A piece of a fleet's log. Send pieces from the `length` of each response on; the fleet is served once the last has arrived. */
        FleetRestore: {
            /** @description Envelopes of consecutive entries, as JSON text. The whole request may have 256 KiB. */
            entries: string[];
            /** @description The digest of that entry. */
            head: string;
            partial?: components["schemas"]["FleetPartialLog"] | null;
            /**
             * @description The envelope of a login, as JSON text, by a key of the org that owns all sites after that entry. Its nonce is the
             *     SHA-256 of the text `qb-fleet-restore ORG FLEET HEAD`, with both digests in full.
             */
            proof: string;
            /**
             * Format: int64
             * @description The sequence number of the log's last entry.
             */
            seq: number;
        };
        /** @description A site of a fleet. */
        FleetSiteView: {
            /**
             * Format: int64
             * @description Since when the relay has reached none of its voters; 0 if it never had a link, and null while one answers.
             */
            disconnected_ms: number | null;
            /** @description Its name. */
            name: string;
            /** @description The SHA-256 of the proof that the report's signer is a member. A cached proof with this digest is still current. */
            proof: string | null;
            /** @description Its latest signed report, as JSON text; null if it has none, or none newer than `since`. */
            report: string | null;
            /** @description Its id. */
            site: string;
        };
        /** @description A fleet. */
        FleetView: {
            /** @description The digest of entry 0. */
            id: string;
            /**
             * Format: int64
             * @description The number of entries in its log.
             */
            length: number;
            /** @description Its name. */
            name: string;
            /** @description Its org. */
            org: string;
            /** @description How many percent of its quota `fleet_mib` it uses. Only in the list of fleets, from release 0.4 on. */
            quota_used?: number | null;
            /** @description How many more sites its org may register. Only in the list of fleets, from release 0.4 on. */
            sites_left?: number | null;
            /**
             * Format: int32
             * @description Version of this document: 1.
             */
            v: number;
        };
        /** @description A role that an admin or a group was granted inside a cluster. */
        GrantView: {
            /** @description Who has it: an admin, or `group-NAME`. */
            admin: string;
            /** @description The group of single sign-on that has it; none for an admin. */
            group?: string | null;
            /** @description The namespace in which it applies; none for the whole cluster. */
            namespace: string | null;
            /** @description The name of a ClusterRole. */
            role: string;
            /**
             * Format: int64
             * @description When it ends; none for never.
             */
            until: number | null;
        };
        /** @description How far a member is with its groups. */
        GroupNodeView: {
            /** @description A sentence for each value of a group that loses against that of another. */
            conflicts: string[];
            /** @description What it observed, waits for, or failed at. */
            detail: string;
            /** @description Its groups, the one that wins first. */
            groups: string[];
            /** @description Its name. */
            host: string;
            /** @description `waiting`, `applying`, `applied` or `failed`. */
            state: string;
        };
        /** @description The groups of a cluster, and what its nodes report about them. */
        GroupsView: {
            /** @description The groups. */
            groups: components["schemas"]["NodeGroupView"][];
            /** @description The members that have a group or are giving one up, in the order of their turns. */
            nodes: components["schemas"]["GroupNodeView"][];
        };
        /** @description The head of a site's history. An intent names it as its anchor. */
        Head: {
            /** @description Head of the audit chain; the site's id before the site is founded. */
            hash: string;
            /**
             * Format: int64
             * @description Number of the last audit record; 0 before the site is founded.
             */
            index: number;
            /**
             * Format: int64
             * @description The site's time.
             */
            log_time: number;
            /** @description Head of the trust log. */
            trust: string;
        };
        /** @description A node that is unhealthy or still being healed. */
        HealingNodeView: {
            /** @description What is or was wrong, as a sentence without its subject. */
            cause: string;
            /** @description What happens next, or why nothing does. */
            next: string;
            /** @description Its name. */
            node: string;
            /** @description `sick`, `cordoned` or `replaced`. */
            state: string;
        };
        /** @description How a site handles unhealthy nodes of its clusters. */
        HealingView: {
            /**
             * Format: int32
             * @description How many nodes may be cordoned or in replacement at a time; 0 without a policy.
             */
            budget: number;
            /**
             * Format: int32
             * @description Seconds after which an unhealthy node is cordoned; none without a policy.
             */
            cordon_after_s: number | null;
            /** @description Why healing is inactive; none while it is active. */
            idle: string | null;
            /** @description The nodes that are unhealthy or still being healed, by name. */
            nodes: components["schemas"]["HealingNodeView"][];
            /** @description Whether somebody has paused it. */
            paused: boolean;
            /**
             * Format: int32
             * @description Seconds after its cordon at which a worker is replaced; none for never.
             */
            replace_after_s: number | null;
            /** @description Whether damaged etcd members are replaced now. Left out if they are not. */
            replaces_etcd?: boolean;
        };
        /** @description Measurements of the last hour: of a node, or summed over all nodes of a site. */
        HistoryView: {
            /** @description The node's name; none for the site. */
            node: string | null;
            /** @description Measurements, oldest first. Intervals without a report are left out. */
            samples: components["schemas"]["SampleView"][];
            /**
             * Format: int64
             * @description Length of an interval in milliseconds.
             */
            step_ms: number;
            /**
             * Format: int32
             * @description Version of this document: 1.
             */
            v: number;
        };
        /**
         * @description State of an intent.
         * @enum {string}
         */
        IntentState: "held" | "pending" | "doing" | "done" | "rejected" | "unknown";
        /** @description An intent. */
        IntentView: {
            /** @description Name of the action, such as `cluster.attach`. */
            action: string;
            approvals?: components["schemas"]["ApprovalsView"] | null;
            /**
             * Format: int64
             * @description When it was applied, by the site's time.
             */
            at: number | null;
            /** @description Administrator who signed it. */
            by: string;
            /** @description Why it was rejected, as a sentence. */
            detail: string | null;
            /** @description SHA-256 of the signed bytes, which identifies the intent. */
            digest: string;
            /** @description True if the same intent was sent before. The outcome is that of the first time. */
            duplicate: boolean;
            /**
             * Format: int64
             * @description Generation that the changed object has since then.
             */
            generation: number | null;
            /** @description Id that its author chose. */
            id: string;
            /**
             * Format: int64
             * @description Index of the outcome in the Raft log.
             */
            index: number | null;
            /**
             * @description True if it is `pending` with all its signatures, and waits for another order. Only an intent with the note
             *     `may be queued` does.
             */
            queued?: boolean;
            /** @description Code of the reason if it was rejected. Codes never change. */
            reason: string | null;
            /** @description At a relay: the receipt that a node of the site signed, as base64. Verify it before you rely on `state`. */
            receipt?: string | null;
            /** @description What to do about a rejection. */
            remedy: string | null;
            says?: components["schemas"]["Says"] | null;
            /** @description What it orders, as a sentence: "attach 3 nodes to clus100". */
            sentence: string;
            /** @description State. */
            state: components["schemas"]["IntentState"];
            /**
             * Format: int32
             * @description Version of this document: 1.
             */
            v: number;
            waiting_on: components["schemas"]["WaitingOn"] | null;
        };
        /** @description A new invitation. It is shown only once. */
        InvitationView: {
            /**
             * Format: int64
             * @description When it expires.
             */
            expires_ms: number;
            /** @description Lets one key join with `qb relay org join`. The token follows the `#`. */
            link: string;
            /**
             * Format: int32
             * @description Version of this document: 1.
             */
            v: number;
        };
        /** @description Asks for an invitation link. */
        InviteRequest: {
            /** @description Id of a new administrator, or of one who gets another key. */
            admin: string;
            /**
             * Format: int64
             * @description How long the link is valid, in milliseconds: from a minute to 7 days.
             */
            life_ms: number;
        };
        /** @description A key has joined an org. */
        JoinedView: {
            /** @description The key. */
            key: string;
            /** @description The org. */
            org: string;
            /**
             * Format: int32
             * @description Version of this document: 1.
             */
            v: number;
        };
        /** @description The key that an invited person has made. */
        JoinKey: {
            /** @description Its class, as the sender claims. */
            class: components["schemas"]["JoinKeyClass"];
            /** @description The public key. */
            key: string;
        };
        /**
         * @description The classes of keys that a page can make.
         * @enum {string}
         */
        JoinKeyClass: "passkey" | "browser";
        /** @description An invitation link: `ORIGIN/#join=TOKEN`. */
        JoinLinkView: {
            /**
             * Format: int64
             * @description When it expires.
             */
            expires: number;
            /** @description The link. Whoever has it can ask to join, and nothing else. */
            url: string;
            /**
             * Format: int32
             * @description Version of this document: 1.
             */
            v: number;
        };
        /** @description Accepts an invitation. */
        JoinRequest: {
            /** @description The public key of a site's owner. */
            key: string;
            /** @description The invitation's token. */
            token: string;
        };
        /** @description A key that waits for an owner. Nothing in it is verified: the owner types the key's words, the id and the role. */
        JoinRequestView: {
            /** @description Id for which the link was made. */
            admin: string;
            /** @description Its class, as the sender claims. */
            class: components["schemas"]["JoinKeyClass"];
            /**
             * Format: int64
             * @description When the request expires with its link.
             */
            expires: number;
            /** @description The public key. */
            key: string;
            /**
             * Format: int32
             * @description Version of this document: 1.
             */
            v: number;
        };
        /** @description What a link is for, and whether an owner has added the key. */
        JoinStatusView: {
            /** @description Whether the key can log in now. */
            accepted: boolean;
            /** @description Id of the invited person. */
            admin: string;
            /**
             * Format: int64
             * @description When the link expires.
             */
            expires: number;
            /** @description Name of the site. */
            name: string;
            /** @description Id of the site. */
            site: string;
            /**
             * Format: int32
             * @description Version of this document: 1.
             */
            v: number;
        };
        /** @description What an invited person's page sends. */
        JoinSubmission: {
            key: components["schemas"]["JoinKey"] | null;
            /** @description The part of the link after `#join=`. */
            token: string;
        };
        /**
         * @description Where a key is stored.
         * @enum {string}
         */
        KeyClass: "browser" | "agent-origin" | "cli" | "hardware" | "automation" | "passkey";
        /** @description Status of nodes and pods, from the Kubernetes API. */
        KubernetesView: {
            /** @description Allocatable resources of all nodes. */
            allocatable: components["schemas"]["CapacityView"];
            losses?: components["schemas"]["LossesView"] | null;
            /**
             * Format: int32
             * @description Number of further problems.
             */
            more: number;
            /**
             * Format: int32
             * @description Number of nodes.
             */
            nodes: number;
            /**
             * Format: int32
             * @description Number of nodes that are ready.
             */
            nodes_ready: number;
            /**
             * Format: int32
             * @description Number of pods.
             */
            pods: number;
            /**
             * Format: int32
             * @description Number of pods that run with all containers ready, or have completed.
             */
            pods_ready: number;
            /**
             * Format: int64
             * @description When a control plane node read it, by that node's clock.
             */
            read: number;
            /** @description What the containers of all pods request; in a large cluster up to five minutes old. */
            requested: components["schemas"]["CapacityView"];
            /** @description Problems, the most severe first. */
            troubles: components["schemas"]["TroubleView"][];
        };
        /** @description A node that is connected to a relay. */
        LinkView: {
            /** @description Version of its agent; none if it is not known. */
            agent?: string | null;
            /** @description Name. */
            host: string;
            /** @description The node's key. */
            node: string;
        };
        /** @description The challenge that a login signs, as `login.v1`. */
        LoginChallenge: {
            /** @description Valid once, for two minutes. */
            nonce: string;
            /** @description The origins of this door. Sign the origin that you connected to, never one from this list: it only explains a refusal. */
            origins: string[];
            /** @description The key of the node that answers. */
            server_key: string;
            /**
             * Format: int32
             * @description Version of this document: 1.
             */
            v: number;
        };
        /** @description A new session. */
        LoginView: {
            /** @description The administrator who logged in. */
            admin: string;
            /**
             * Format: int64
             * @description Milliseconds without a request after which the session ends.
             */
            idle_ms: number;
            /** @description The key that signed. */
            key: string;
            /**
             * Format: int64
             * @description Milliseconds after which the session ends in any case.
             */
            max_ms: number;
            /** @description The administrator's role; `viewer` for a person who has none. */
            role: components["schemas"]["Role"];
            sso?: components["schemas"]["SsoPersonView"] | null;
            /** @description The session token, for the header `Authorization: Bearer TOKEN`: 32 random bytes as base64url without padding. */
            token: string;
            /**
             * Format: int32
             * @description Version of this document: 1.
             */
            v: number;
        };
        /** @description Something that depends on one node. */
        LossEffectView: {
            /** @description What it is, such as `deployment shop/cart`. */
            about: string;
            /** @description `control-plane`, `local-volume`, `sole-replica` or `no-room`. Later releases may add others. */
            kind: string;
            /** @description The rest of the sentence, such as `has no ready pod on another node`. */
            text: string;
        };
        /** @description The nodes of a cluster whose loss would take something down. */
        LossesView: {
            /**
             * Format: int32
             * @description Number of further such nodes.
             */
            more: number;
            /** @description These nodes, the most harmful first; empty if there is none. */
            nodes: components["schemas"]["NodeLossView"][];
            /** @description Whether the cluster is so large that little more than its local claims was checked. */
            partial?: boolean;
        };
        /** @description When nodes may be drained, rebooted or updated. */
        MaintenancePolicyView: {
            /** @description Whether drains, restarts and updates wait for the consent of somebody on site. */
            consent: boolean;
            /**
             * Format: int64
             * @description When the current consent expires; none if there is no consent.
             */
            consent_until: number | null;
            /** @description Whether an upgrade of a cluster drains each node first. */
            drain_upgrades: boolean;
            /** @description The maintenance window; empty if none is set. */
            window: string;
        };
        /** @description The state of a maintenance order on one node. */
        MaintenanceView: {
            /**
             * Format: int32
             * @description Days after which it is done again; 0 for an order that runs once.
             */
            every_days: number;
            /** @description Its intent. */
            intent: string;
            /** @description The order's name. */
            name: string;
            /** @description `waiting`, `draining`, `updating`, `rebooting`, `off`, `returning`, `done` or `failed`. */
            state: string;
            /** @description `cordon`, `drain`, `uncordon`, `reboot`, `update`, `security-update` or `power-off`. */
            task: string;
            /** @description What it waits for, what failed, or what was done; may be empty. */
            text: string;
            /**
             * Format: int64
             * @description When the order ends.
             */
            until: number;
        };
        /** @description The signed manifest of a bundle, or of the copy of a backup. */
        ManifestView: {
            /** @description Digest of the manifest. */
            digest: string;
            /** @description The first bytes of the file, which hold the manifest and its signature, as base64. */
            head: string;
        };
        /** @description A member of a cluster. */
        MemberView: {
            /** @description The last stage that the node finished: `none`, `prepare`, `initialize` or `join`. */
            done: string;
            /** @description Name. */
            host: string;
            /** @description Labels that qb maintains on the Kubernetes node, as `key=value`. */
            labels: string[];
            /** @description The node's key. */
            node: string;
            /** @description Role in the cluster. */
            role: components["schemas"]["NodeRole"];
            /** @description Taints that qb maintains on the Kubernetes node, as `key=value:Effect` or `key:Effect`. */
            taints: string[];
            /** @description Units that do not run, as `name: state`; empty if all run. */
            unwell: string[];
            upkeep: components["schemas"]["UpkeepView"] | null;
            waiting_on: components["schemas"]["WaitingOn"] | null;
            work: components["schemas"]["WorkView"] | null;
        };
        /** @description A new token for the metrics of an org. It is shown only once. */
        MetricsTokenView: {
            /** @description The bearer token. */
            token: string;
            /** @description The address that Prometheus scrapes. */
            url: string;
            /**
             * Format: int32
             * @description Version of this document: 1.
             */
            v: number;
        };
        /** @description The pods of a namespace. */
        NamespaceView: {
            /** @description Its name. */
            name: string;
            /**
             * Format: int32
             * @description All its pods.
             */
            pods: number;
            /**
             * Format: int32
             * @description Those that are ready or have completed.
             */
            pods_ready: number;
            /**
             * Format: int32
             * @description How often their containers were restarted.
             */
            restarts: number;
        };
        /** @description A group of nodes. */
        NodeGroupView: {
            /** @description Labels in Kubernetes, each as `KEY=VALUE`. */
            labels: string[];
            /** @description Its name. */
            name: string;
            /**
             * Format: int32
             * @description Where groups disagree, the highest priority wins, and then the first name.
             */
            priority: number;
            /** @description The selector over the labels of machines; empty for all members. */
            selector: string;
            /** @description Settings of kubelet and runtime, each as `NAME=VALUE`. */
            settings: string[];
            /** @description Taints, each as `KEY=VALUE:EFFECT` or `KEY:EFFECT`. */
            taints: string[];
        };
        /** @description What the loss of one node would take down. */
        NodeLossView: {
            /** @description What depends on it, the most harmful first. */
            effects: components["schemas"]["LossEffectView"][];
            /**
             * Format: int32
             * @description Number of further effects.
             */
            more: number;
            /** @description The node's name in Kubernetes. */
            node: string;
        };
        /**
         * @description Role of a node in a cluster.
         * @enum {string}
         */
        NodeRole: "control-plane" | "worker";
        /**
         * @description State of a node.
         * @enum {string}
         */
        NodeState: "waiting" | "pool" | "attached" | "detaching" | "revoked";
        /**
         * @description State of a node in an upgrade of the agents.
         * @enum {string}
         */
        NodeUpgradeState: "waits" | "ordered" | "done" | "returned" | "failed";
        /** @description A node in the last upgrade of the agents. */
        NodeUpgradeView: {
            /**
             * Format: int64
             * @description When this state began; none while the node waits.
             */
            since: number | null;
            /** @description State. */
            state: components["schemas"]["NodeUpgradeState"];
            /** @description Why it returned or failed. */
            why: string | null;
        };
        /** @description A node. */
        NodeView: {
            agent_upgrade?: components["schemas"]["NodeUpgradeView"] | null;
            /** @description Name of its cluster; none if it is in no cluster. */
            cluster: string | null;
            /**
             * Format: int64
             * @description Size in bytes of the file system with the agent's state.
             */
            disk_bytes: number | null;
            /**
             * Format: int64
             * @description Free bytes on that file system.
             */
            disk_free_bytes: number | null;
            /** @description Version of its executor; none if the agent carries out orders itself. The agent's version is in `facts`. */
            executor?: string | null;
            facts: components["schemas"]["Facts"] | null;
            /** @description Fingerprint of the key, to compare. */
            fingerprint: string;
            /**
             * Format: int64
             * @description Generation, which a new intent may expect; 0 while it waits.
             */
            generation: number;
            /** @description The node's key, which identifies it. */
            id: string;
            /** @description Digest of its knock, which an authorization names; none unless it waits. */
            knock: string | null;
            /** @description Labels as `key=value`. */
            labels: string[];
            /** @description The name under which it was authorized; none if it still has that name. */
            let_in_as?: string | null;
            /**
             * Format: int32
             * @description Load average of one minute, in thousandths.
             */
            load_milli: number | null;
            /** @description Its active maintenance orders, oldest first. */
            maintenance: components["schemas"]["MaintenanceView"][];
            /**
             * Format: int64
             * @description Used memory in bytes.
             */
            memory_used_bytes: number | null;
            /** @description Host name. */
            name: string;
            /** @description True if no owner authorized it. It may not vote until one does: `qb node authorize NAME`. */
            no_vote: boolean;
            /**
             * @description True if it was authorized by a join token or a browser's key. It may neither vote nor run a control plane until an
             *     administrator authorizes it with another key: `qb node authorize NAME`.
             */
            probation: boolean;
            /**
             * @description The names of two machines that have the same key; empty if there is one. The site talks to neither until the identity
             *     of one was reset and an administrator authorized the node again.
             */
            quarantine: string[];
            /** @description True if the cluster's driver runs stand-in processes and not Kubernetes. */
            rehearsal: boolean;
            /**
             * Format: int64
             * @description Milliseconds since its last report; none if no report is known.
             */
            report_age_ms: number | null;
            role: components["schemas"]["NodeRole"] | null;
            /** @description Roles in the site: `voter`, `leader`. */
            roles: string[];
            /**
             * Format: int64
             * @description When this state began.
             */
            since: number;
            /** @description State. */
            state: components["schemas"]["NodeState"];
            updates?: components["schemas"]["UpdatesView"] | null;
            /**
             * Format: int64
             * @description Seconds from the start of the machine to its last report.
             */
            uptime_s: number | null;
            /**
             * Format: int32
             * @description Version of this document: 1.
             */
            v: number;
            waiting_on: components["schemas"]["WaitingOn"] | null;
            /** @description Six words that stand for the key, to compare. */
            words: string;
            work: components["schemas"]["WorkView"] | null;
        };
        /** @description What a node reports about its volumes. */
        NodeVolumesView: {
            /**
             * @description Its cluster.
             * @default
             */
            cluster: string;
            /**
             * @description The digests of the `backup.volumes` and the `cluster.backup` that were the newest then.
             * @default []
             */
            follows: string[];
            /**
             * @description The node's name.
             * @default
             */
            host: string;
            /**
             * @description What failed that is not about one volume.
             * @default []
             */
            problems: string[];
            /** @default null */
            restore: components["schemas"]["VolumeRestoreView"] | null;
            /**
             * Format: int64
             * @description When the backup began that runs now.
             * @default null
             */
            running_since: number | null;
            /**
             * Format: int64
             * @description When its last finished backup began.
             * @default null
             */
            taken: number | null;
            /**
             * @description Its volumes. One control plane node also lists those that no node can back up.
             * @default []
             */
            volumes: components["schemas"]["VolumeView"][];
        };
        /** @description A key of an org. */
        OrgMemberView: {
            /** @description The public key. */
            key: string;
            /** @description Its role. */
            role: components["schemas"]["OrgRole"];
        };
        /**
         * @description What a key may do in an org. Neither role gives access to a site.
         * @enum {string}
         */
        OrgRole: "member" | "owner";
        /** @description A site of an org. */
        OrgSiteView: {
            /** @description Whether one of its nodes has a link to the relay. */
            connected: boolean;
            /** @description Its id. */
            id: string;
            /** @description Its name. */
            name: string;
        };
        /** @description A company at a relay. */
        OrgView: {
            /** @description Its keys. */
            members: components["schemas"]["OrgMemberView"][];
            /** @description Its name. */
            name: string;
            /** @description The role of this session's key. */
            role: components["schemas"]["OrgRole"];
            /** @description Its sites. A member gets only those that it is an administrator of. */
            sites: components["schemas"]["OrgSiteView"][];
            /**
             * Format: int64
             * @description How many sites it may have.
             */
            sites_quota: number;
            /**
             * Format: int32
             * @description Version of this document: 1.
             */
            v: number;
        };
        /** @description The packages that a door offers for a site: the vendor's package with the site's enrolment file in it. */
        PackagesView: {
            /**
             * @description A shell command that installs the right package on a machine. The digests in it come from this door. The command that
             *     `qb package line` prints has digests that your own computer calculated.
             */
            line: string | null;
            /** @description The packages; empty at an agent's door. */
            packages: components["schemas"]["PackageView"][];
            /** @description The base URL of the paths; none if the door offers no packages. */
            url: string | null;
            /**
             * Format: int32
             * @description Version of this document: 1.
             */
            v: number;
        };
        /** @description A package of a site's agents. */
        PackageView: {
            /** @description Architecture, as the package format names it: `amd64`, `x86_64`. */
            arch: string;
            /** @description File name. */
            file: string;
            /** @description `deb` or `rpm`. */
            format: string;
            /** @description Path of the download, which needs no session: `/packages/SITE/qb-agent.deb`. */
            path: string;
            /** @description SHA-256 in hex. */
            sha256: string;
            /**
             * Format: int64
             * @description Size in bytes.
             */
            size: number;
            /** @description Version and release: `0.1.0-1`. */
            version: string;
        };
        /** @description A package or patch that is not installed yet. */
        PendingUpdateView: {
            /** @description Why an update leaves it out: `held`, `pinned`, `phased`, `repository skipped` or `blocked by dependencies`. */
            kept_back: string | null;
            /** @description Its name. */
            name: string;
            /** @description Whether it fixes a vulnerability. */
            security: boolean;
        };
        /** @description A node in a plan. */
        PlannedNode: {
            /** @description True if this node initializes the cluster. */
            first: boolean;
            /** @description The node's name. */
            host: string;
            /** @description The node's key. */
            node: string;
            role: components["schemas"]["NodeRole"] | null;
            /** @description Stages, in order. */
            stages: components["schemas"]["PlannedStage"][];
            /** @description The node's zone. */
            zone: string;
        };
        /** @description A stage in a plan. */
        PlannedStage: {
            /** @description Titles of the steps, in order. */
            steps: string[];
            /** @description `prepare`, `initialize`, `join` or `leave`. */
            word: string;
        };
        /** @description Asks what an intent would do. */
        PlanRequest: {
            /** @description The intent's payload as it would be signed, as JSON text. */
            payload: string;
        };
        /** @description What an intent would do. */
        PlanView: {
            adoptable?: components["schemas"]["AdoptableView"] | null;
            /** @description One line for each change, such as `~ cluster clus100  empty > ready`. */
            changes: string[];
            /** @description Digest of everything that the plan depends on. The same digest means the same plan. */
            digest: string;
            /** @description Findings of preflight that are known already. */
            findings: components["schemas"]["Finding"][];
            /** @description Head of the site's history when the plan was made. */
            head: components["schemas"]["Head"];
            /** @description The index in `changes` of the warning that the site's feature level rises. Left out if there is none, and before 0.4.0. */
            level_line?: number | null;
            /** @description Nodes that take part, with their steps. */
            nodes: components["schemas"]["PlannedNode"][];
            /** @description True if the driver runs stand-in processes and not Kubernetes. */
            rehearsal: boolean;
            rejected: components["schemas"]["Problem"] | null;
            /** @description What it orders, as a sentence: "attach 3 nodes to clus100". */
            sentence: string;
            /**
             * Format: int32
             * @description Version of this document: 1.
             */
            v: number;
        };
        /** @description Result for one port: the round trip in microseconds, or why it did not answer. */
        PortHeard: number | components["schemas"]["PortWord"];
        /**
         * @description Why a port did not answer as it should.
         * @enum {string}
         */
        PortWord: "busy" | "refused" | "dropped" | "one-way" | "mtu" | "wrong-host" | "silent";
        /**
         * @description Why a run was made.
         * @enum {string}
         */
        PreflightCause: "asked" | "attach" | "upgrade" | "schedule";
        /** @description A difference from an earlier run. */
        PreflightChange: {
            /** @description The earlier value. */
            before: string;
            /** @description The new value. */
            now: string;
            /** @description Name of the node, or `a > b` for a pair. */
            subject: string;
            /** @description What changed, such as `kernel` or `6443/tcp`. */
            what: string;
        };
        /** @description What changed since the last run without an error. */
        PreflightDiff: {
            /**
             * Format: int64
             * @description When it began, by the clock of the node that made it.
             */
            at: number;
            /** @description The changes, in the order of their subjects; empty if there are none. */
            changes: components["schemas"]["PreflightChange"][];
            /** @description Id of the last run for the same nodes or the same cluster that found no error. */
            run: string;
        };
        /** @description Something that a run could not check. */
        PreflightMissing: {
            /** @description Name of the node. */
            subject: string;
            /** @description What was not checked, and why: `swap, disks and holders of ports: qb-exec does not answer`. */
            text: string;
        };
        /** @description A node that was checked. */
        PreflightNode: {
            /** @description False if it did not take part in the check. */
            answered: boolean;
            /** @description Ports that its role needs and another program uses. */
            busy: components["schemas"]["BusyPort"][];
            /** @description The node's name, which is the `subject` of its findings. */
            host: string;
            /** @description The node's key. */
            node: string;
            /** @description The role whose requirements were checked. */
            role: components["schemas"]["NodeRole"];
            /** @description True if it runs in its cluster already, so that its ports are in use. */
            serving: boolean;
            /** @description Failure domain; empty if not known. */
            zone: string;
        };
        /** @description Result of the checks from one node to another. The opposite direction is another pair. */
        PreflightPair: {
            /**
             * Format: int64
             * @description Milliseconds by which the clock of the answering node is ahead; negative if it is behind, null if not known.
             */
            ahead_ms: number | null;
            /**
             * Format: int32
             * @description The node that sent: index in `nodes`.
             */
            from: number;
            /**
             * Format: int32
             * @description Percentage of datagrams without an answer, on ports that answered at least once.
             */
            lost: number;
            /**
             * Format: int32
             * @description Size in bytes of the largest packet that passed; null if this was not checked.
             */
            mtu: number | null;
            /**
             * @description One result for each entry of `ports`. Null if the port was not checked, because the role of the answering node does not
             *     use it or only its kernel does.
             */
            ports: (components["schemas"]["PortHeard"] | null)[];
            /**
             * Format: int32
             * @description Shortest round trip in microseconds; null if no port answered.
             */
            rtt_us: number | null;
            /**
             * Format: int32
             * @description The node that should answer: index in `nodes`.
             */
            to: number;
            word: components["schemas"]["PortWord"] | null;
        };
        /** @description A port that was checked. */
        PreflightPort: {
            /**
             * Format: int32
             * @description Port number.
             */
            port: number;
            /** @description Transport protocol. */
            proto: components["schemas"]["Proto"];
            /** @description What uses the port in a cluster, such as `API server`. */
            service: string;
        };
        /** @description What a preflight run checks. */
        PreflightRequest: {
            /** @description A cluster whose members are checked while they run, together with `nodes`. */
            cluster?: string | null;
            /** @description The driver whose requirements are checked. With `cluster`, that cluster's driver is used instead. */
            driver: string;
            /** @description Keys of the nodes, which are checked as if all were attached. Empty for all nodes of the pool, or for the members of `cluster`. */
            nodes: string[];
        };
        /** @description Summary of a preflight run. */
        PreflightRun: {
            /**
             * Format: int64
             * @description When it began.
             */
            began: number;
            /** @description Why it was made. */
            cause: components["schemas"]["PreflightCause"];
            /** @description The cluster; none for nodes of the pool. */
            cluster: string | null;
            /** @description The driver whose requirements were checked. */
            driver: string;
            /**
             * Format: int32
             * @description Number of findings that are errors.
             */
            errors: number;
            /**
             * Format: int32
             * @description Number of nodes.
             */
            hosts: number;
            /**
             * Format: int64
             * @description Duration in milliseconds.
             */
            ms: number;
            /** @description Id of the run. */
            run: string;
            /** @description True while it runs. */
            running: boolean;
            /**
             * Format: int32
             * @description Number of findings that are warnings.
             */
            warnings: number;
        };
        /** @description A run of preflight. */
        PreflightView: {
            /**
             * Format: int32
             * @description Number of checks with a result.
             */
            answered: number;
            /**
             * Format: int64
             * @description When it began, by the clock of the node that made it.
             */
            began: number;
            /** @description Why it was made. */
            cause: components["schemas"]["PreflightCause"];
            /** @description The cluster; none for nodes of the pool. */
            cluster: string | null;
            /** @description The driver whose requirements were checked. */
            driver: string;
            /** @description Findings, errors first. */
            findings: components["schemas"]["Finding"][];
            /**
             * Format: int32
             * @description Number of nodes.
             */
            hosts: number;
            /** @description All pairs, in the order of `from` and `to`. If there are more than 10,000, only those with a problem. */
            matrix: components["schemas"]["PreflightPair"][];
            /** @description What could not be checked. */
            missing: components["schemas"]["PreflightMissing"][];
            /**
             * Format: int64
             * @description Duration in milliseconds, so far if it is running.
             */
            ms: number;
            /** @description The nodes, in the order of their names. */
            nodes: components["schemas"]["PreflightNode"][];
            /**
             * Format: int32
             * @description Number of pairs, each direction counted.
             */
            pairs: number;
            /** @description All ports that were checked on any node. */
            ports: components["schemas"]["PreflightPort"][];
            /**
             * Format: int32
             * @description Number of checks of single ports.
             */
            probes: number;
            /** @description Id of the run. */
            run: string;
            /** @description True while it runs. Results that are not known yet are missing. */
            running: boolean;
            since_clean: components["schemas"]["PreflightDiff"] | null;
        };
        /** @description An error as `application/problem+json` (RFC 9457), with what to do about it. */
        Problem: {
            /** @description What went wrong this time, with the name of the field and its value. */
            detail: string;
            /** @description What to do: a command or a sentence. */
            remedy: string | null;
            /**
             * Format: int32
             * @description HTTP status.
             */
            status: number;
            /** @description A short title, the same for each error with this code. */
            title: string;
            /** @description The error code, which never changes. */
            type: string;
        };
        /**
         * @description A transport protocol.
         * @enum {string}
         */
        Proto: "tcp" | "udp";
        /** @description One operation on one machine, or a queued order. */
        QueueEntryView: {
            /** @description The command that cancels its order; none if there is no such command. */
            cancel_command: string | null;
            /** @description What that command does, or why there is none. */
            cancel_note: string;
            /** @description Its cluster; none in the pool. */
            cluster: string | null;
            /** @description The machine's name; none for a queued order. */
            node: string | null;
            /**
             * @description `drain`, `reboot`, `update`, `upgrade`, `agent-upgrade`, `join`, `detach`, `options`, `groups`, `registries`,
             *     `rotation`, `renewal`, `restore`, `etcd-replacement`, `release` or `power-off`.
             */
            operation: string;
            /**
             * Format: int64
             * @description Since when it waits or runs.
             */
            since: number;
            /**
             * @description `running`, `waiting`, `stalled` if it keeps failing or the machine has not come back, or `queued` for an order that
             *     waits for another one.
             */
            state: string;
            /** @description What it may make unavailable: `agent`, `runtime`, `kubelet`, `api-server`, `etcd`, `pods`, `machine`. */
            takes: string[];
            waiting_on: components["schemas"]["WaitingOn"] | null;
        };
        /** @description The operations that disrupt machines now, or are next. */
        QueueView: {
            /** @description False without permits, where waiting maintenance, changes of settings and certificates are not listed. */
            complete: boolean;
            /** @description What is under way, then the rest by age, then queued orders. A machine is listed once its turn in its own order has come. */
            entries: components["schemas"]["QueueEntryView"][];
            /**
             * Format: int32
             * @description Version of this document: 1.
             */
            v: number;
        };
        /** @description What `site.recover` would do now. */
        RecoveryView: {
            /**
             * Format: int64
             * @description The new epoch.
             */
            epoch: number;
            /** @description Voters that would be excluded. */
            fenced: components["schemas"]["FencedView"][];
            /** @description Members that answer. The one whose state the site would continue with comes first. */
            members: components["schemas"]["SurvivorView"][];
            /**
             * Format: int64
             * @description Number of log entries that are known to be lost. Entries that only the excluded voters had are not counted.
             */
            missing: number;
            /** @description Why a recovery is not possible or not needed; none if it is possible. */
            refused: string | null;
            /**
             * Format: int32
             * @description Version of this document: 1.
             */
            v: number;
            /**
             * Format: int32
             * @description Number of voters.
             */
            voters: number;
        };
        /** @description A site is registered. */
        RegisteredView: {
            /** @description The org. */
            org: string;
            /** @description The site. */
            site: string;
            /**
             * Format: int32
             * @description Version of this document: 1.
             */
            v: number;
        };
        /** @description Proves who owns a site, and that an owner wants it in an org. */
        Registration: {
            /** @description The charter's envelope, as JSON text. */
            charter: string;
            /** @description The envelope of the intent `relay.register`, as JSON text. */
            intent: string;
            /** @description The trust log, oldest entry first. */
            trust: Record<string, never>[];
            /**
             * Format: int32
             * @description Version of this document: 1.
             */
            v: number;
        };
        /** @description The registries of a cluster, and what its nodes report about them. */
        RegistriesView: {
            /** @description The hosts that have a setting or a login, sorted. */
            hosts: components["schemas"]["RegistryView"][];
            /** @description The intents that these rest on, also those that removed something. */
            intents: string[];
            /** @description The members, sorted by name. */
            nodes: components["schemas"]["RegistryNodeView"][];
        };
        /** @description What one member reports. */
        RegistryNodeView: {
            /** @description Whether its files are those of the present orders, and its container runtime was started with them. */
            applied: boolean;
            /** @description Its name. */
            host: string;
            /** @description What to do; empty unless somebody has to act. */
            remedy: string;
            /** @description Otherwise, what it waits for or what failed. */
            text: string;
        };
        /** @description One registry, mirror or proxy. */
        RegistryView: {
            /**
             * Format: int32
             * @description How many certificate authorities of its own it has.
             */
            authorities: number;
            /** @description Whether its setting or its login is suspended, because a compromised key signed it. */
            held: boolean;
            /** @description `HOST` or `HOST:PORT`; `*` for all registries. */
            host: string;
            /** @description Whether its certificate is accepted without verification. */
            insecure: boolean;
            /**
             * Format: int64
             * @description When its login was set; none if it has none.
             */
            login_since: number | null;
            /** @description The mirrors that are asked first, in this order. */
            mirrors: string[];
            /** @description Whether the registry itself is never asked. */
            mirrors_only: boolean;
        };
        /** @description The result of the relay's last attempt to send on a channel. */
        RelayChannelView: {
            /** @description Why the last attempt failed. */
            error: string | null;
            /** @description The channel's name. */
            name: string;
            /**
             * Format: int64
             * @description When the server last accepted a message of the relay.
             */
            sent_ms: number | null;
            /** @description The latest intent or entry whose test message the relay has tried to send. */
            tested: string | null;
        };
        /** @description A relay that the site trusts, and the nodes that are connected to it. */
        RelayView: {
            /** @description Key. */
            key: string;
            /** @description Nodes with a connection to the relay. At the relay itself, the gateway comes first and the standby second. */
            links: components["schemas"]["LinkView"][];
            /** @description Address. */
            url: string;
        };
        /** @description The replacement of an etcd member. */
        ReplacementView: {
            /** @description The order, or the intent that allows healing. */
            intent: string;
            /** @description `working`, `failed` (it is tried again), `replaced`, or `unneeded` for a member that was healthy. */
            state: string;
            /** @description The current step, or why it failed and what helps; empty at its end. */
            text: string;
        };
        /** @description The restic repository of one node. */
        RepositoryView: {
            /** @description That node's cluster. */
            cluster: string;
            /** @description The node that wrote it; empty if its password file is missing. */
            host: string;
            /** @description The name of its folder. */
            name: string;
            /** @description Where it is: `target NAME` or `node NAME`. */
            places: string[];
            /** @description Its password, sealed to the keys that open the site's backups, in base64. Places may have different versions. */
            sealed_passwords: string[];
        };
        /** @description The backup that a restore has read for one claim. */
        RestoredVolumeView: {
            /** @description `NAMESPACE/NAME` of the claim. */
            claim: string;
            /**
             * Format: int64
             * @description When that backup began.
             */
            taken: number;
        };
        /** @description What `site.restore` would do with the uploaded backup. */
        RestoreView: {
            /** @description SHA-256 of the backup's state, which the intent names. */
            backup: string;
            /** @description Differences to the newest state that a member has. */
            changes: string[];
            /**
             * Format: int64
             * @description The new epoch.
             */
            epoch: number;
            /** @description The head of the restored history, which is the intent's anchor. */
            head: components["schemas"]["Head"];
            /** @description Members that still have a state: with them, `site.recover` loses less than a restore. */
            held_by: string[];
            /** @description The node's name. */
            host: string;
            /** @description The node that would restore the site: the one that answers. */
            node: string;
            /**
             * Format: int64
             * @description When the voters signed the backup's state.
             */
            taken: number;
            /**
             * Format: int32
             * @description Version of this document: 1.
             */
            v: number;
        };
        /**
         * @description Role of an administrator. Each role includes the ones before it.
         * @enum {string}
         */
        Role: "viewer" | "operator" | "owner";
        /** @description The role that a key gets. */
        RoleRequest: {
            /** @description The role. */
            role: components["schemas"]["OrgRole"];
        };
        /** @description A rotation of a cluster's certificate authorities. `waiting_on` of the cluster and its members says what it waits for. */
        RotationView: {
            /** @description The intent that began it. */
            intent: string;
            /**
             * Format: int32
             * @description Minutes before the step `distrust` begins.
             */
            pause_minutes: number;
            /**
             * Format: int64
             * @description When the step before it ended.
             */
            since: number;
            /** @description `keys`, `trust`, `switch`, `kubelets`, `secrets`, `distrust`, `finish`, or `done`. */
            step: string;
        };
        /** @description The rule of an alert. */
        RuleView: {
            /** @description Whether an administrator set these. */
            changed: boolean;
            /**
             * Format: int32
             * @description The critical threshold.
             */
            critical: number | null;
            /** @description When it fires at this site, in words. */
            fires: string;
            /** @description `host`, `kubernetes` or `qb`. */
            layer: string;
            /** @description Its code. */
            rule: string;
            /** @description The unit of its thresholds; none if it has no thresholds. */
            unit: string | null;
            /**
             * Format: int32
             * @description The warning threshold.
             */
            warning: number | null;
        };
        /** @description Measurements of one interval: of a node, or summed over the site. */
        SampleView: {
            /**
             * Format: int64
             * @description When the interval began.
             */
            at: number;
            /**
             * Format: int64
             * @description Used bytes on the file system with the agent's state.
             */
            disk_used_bytes: number;
            /**
             * Format: int64
             * @description Load average of one minute, in thousandths.
             */
            load_milli: number;
            /**
             * Format: int64
             * @description Used memory in bytes.
             */
            memory_used_bytes: number;
            /**
             * Format: int32
             * @description Number of nodes that reported; 1 for a node. The sums of a site are lower where fewer nodes reported.
             */
            nodes: number;
        };
        /**
         * @description Who states the outcome of an intent.
         * @enum {string}
         */
        Says: "site" | "relay";
        /** @description The schedule of backups. */
        ScheduleView: {
            /**
             * Format: int32
             * @description The same for days.
             */
            daily: number;
            /**
             * Format: int32
             * @description Minutes between two backups.
             */
            every_minutes: number;
            /**
             * Format: int32
             * @description Number of hourly backups that targets keep.
             */
            hourly: number;
            /**
             * Format: int32
             * @description The same for months.
             */
            monthly: number;
        };
        /** @description The last lines of a service on a node. */
        ServiceLogView: {
            /** @description The lines, oldest first. */
            lines: string[];
            /** @description The service: `kubelet`. */
            service: string;
        };
        /** @description A session. */
        SessionView: {
            /** @description Where the login came from. */
            address: string | null;
            /** @description Whether it is the session of this request. */
            current: boolean;
            /** @description Identifies the session. It is not secret, and the token cannot be derived from it. */
            id: string;
            /** @description The key that logged in. */
            key: string;
            /**
             * Format: int64
             * @description When it began.
             */
            opened_ms: number;
            /**
             * Format: int64
             * @description When it was last used, to the minute.
             */
            used_ms: number;
            /**
             * Format: int32
             * @description Version of this document: 1.
             */
            v: number;
        };
        /** @description Settings of a cluster, chosen when it was created. */
        Settings: {
            /** @description What provides the pod network: `qb`, or `none` if an add-on does. */
            cni: string;
            /** @description Host names and addresses of the API server besides those of the nodes. Its certificates include them. */
            endpoints: string[];
            /** @description Network of the pods, such as `10.244.0.0/16`. */
            pods: string;
            /**
             * Format: int32
             * @description Port of the API server at the first of them.
             */
            port: number;
            /** @description Network of the services. */
            services: string;
        };
        /**
         * @description Severity of a finding.
         * @enum {string}
         */
        Severity: "warning" | "error";
        /** @description A document that several voters signed. */
        SignedBody: {
            /** @description The signed bytes as base64, standard alphabet, padded. */
            body: string;
            /** @description The signatures. */
            signatures: components["schemas"]["VoterSignature"][];
        };
        /** @description The intent that set a channel. A relay verifies it. */
        SignedChannelView: {
            /**
             * Format: int64
             * @description When it was accepted.
             */
            at: number;
            /** @description Its envelope, as JSON text. */
            envelope: string;
            /**
             * Format: int64
             * @description Its record in the audit log.
             */
            index: number;
            /**
             * Format: int64
             * @description Until when a silence covers the alert `site-dark`.
             */
            silenced_until: number | null;
            /** @description The latest intent that asked for a test message. */
            test: string;
        };
        /** @description A silence, which mutes matching alerts until it expires. */
        SilenceView: {
            /** @description The administrator who signed it. */
            by: string;
            /** @description Why. */
            reason: string;
            /** @description Their code; none for all. */
            rule: string | null;
            /** @description The node, cluster or site that they are about; none for all. */
            subject: string | null;
            /**
             * Format: int64
             * @description When it ends.
             */
            until: number;
        };
        /** @description Has a relay register the sites that a key owns when they connect. */
        SiteClaim: {
            /** @description The id of their fleet, which the relay must lack; null for sites that are in no fleet. */
            fleet?: string | null;
            /** @description The org that they belong to. */
            org: string;
            /**
             * @description The envelope of a login of the last 15 minutes, as JSON text, by a key of the org. Its nonce is the SHA-256 of the text
             *     `qb-claim ORG FLEET`, with the fleet's id in full, or `none`.
             */
            proof: string;
        };
        /** @description A site. */
        SiteView: {
            agent_upgrade?: components["schemas"]["AgentUpgradeView"] | null;
            /**
             * Format: int32
             * @description Number of clusters.
             */
            clusters: number;
            /** @description Number of nodes in each state. */
            counts: components["schemas"]["Counts"];
            /** @description The node that answers. */
            door: components["schemas"]["DoorView"];
            /** @description False until the first authorization founds the site. */
            founded: boolean;
            /** @description Head of the site's history at the node that answers. */
            head: components["schemas"]["Head"];
            /** @description Id of the site. */
            id: string;
            /** @description Key of the leader; none if no leader is known. */
            leader: string | null;
            /**
             * Format: int32
             * @description Number of voters that may still fail before the site accepts no changes.
             */
            may_fail: number;
            /** @description Name. */
            name: string;
            /** @description Relays that the site trusts, in the order of their keys. */
            relays: components["schemas"]["RelayView"][];
            /**
             * Format: int64
             * @description Raft term.
             */
            term: number;
            /**
             * @description `provisional` until there are two owner keys of different classes or a recovery key; then `settled`.
             *     Keys of browsers and pipelines do not count. Empty for a person who has no role at the site.
             */
            trust: string;
            /** @description Whether the owners' passkeys may sign every order. Left out before release 0.4.0, whose sites are all locked. */
            trusts_portal?: boolean;
            /**
             * Format: int32
             * @description Version of this document: 1.
             */
            v: number;
            /** @description Voters. */
            voters: components["schemas"]["VoterView"][];
            /** @description What the site waits for, and what ends each wait. */
            waiting_on: components["schemas"]["WaitingOn"][];
            /** @description Words that stand for the id, to compare. */
            words: string;
        };
        /**
         * @description How a page gets its token from an OpenID provider.
         * @enum {string}
         */
        SsoFlow: "code" | "implicit";
        /** @description What a client needs to log in at an OpenID provider. It is public, and not signed. */
        SsoLogin: {
            /** @description Certificate authorities of the provider besides the public ones, each as base64 of its DER form. */
            ca_certificates: string[];
            /** @description The id of the client for `qb login`. */
            cli_client: string | null;
            /** @description What Google calls the secret of a desktop client. */
            cli_client_secret: string | null;
            /** @description The issuer URL. */
            issuer: string;
            /** @description The id of the client for the portal. */
            portal_client: string | null;
            /** @description How the portal gets its token. */
            portal_flow: components["schemas"]["SsoFlow"];
            /** @description The scopes to ask for besides `openid`. */
            scopes: string[];
        };
        /** @description The OpenID providers with which people can log in at a door. */
        SsoLogins: {
            /** @description The providers. The one that most sites trust comes first. */
            providers: components["schemas"]["SsoLogin"][];
            /**
             * Format: int32
             * @description Version of this document: 1.
             */
            v: number;
        };
        /** @description A person who logged in by single sign-on. At a relay it is for display only: each site has its own groups and roles. */
        SsoPersonView: {
            /**
             * Format: int64
             * @description When the login ends, and with it the session.
             */
            expires_ms: number;
            /** @description The site's groups that the person is in. */
            groups: string[];
            /** @description False if these groups have only grants in clusters. */
            has_role: boolean;
            /** @description The user name at the provider. */
            username: string;
        };
        /** @description A stage of a change of a cluster. */
        StageView: {
            /**
             * Format: int64
             * @description When the stage began; none if it has not begun.
             */
            began: number | null;
            /**
             * Format: int32
             * @description Number of nodes that finished the stage.
             */
            done: number;
            /**
             * Format: int64
             * @description When the stage ended; none if it has not ended.
             */
            ended: number | null;
            /**
             * Format: int32
             * @description Number of nodes that take part.
             */
            of: number;
            /** @description `preflight`, `prepare`, `initialize`, `join`, `ready`, `leave` or `upgrade`. */
            word: string;
        };
        /**
         * @description A copy of a cluster's backup that machines of the site keep. It is sealed to the site's recovery keys, or to its owners'
         *     keys while there are none.
         */
        StoredBackupView: {
            /** @description The cluster. */
            cluster: string;
            /** @description Digest under which its file can be downloaded as a bundle. */
            digest: string;
            /**
             * Format: int64
             * @description Number of etcd keys in a test restore; none once the node that took the backup no longer reports it.
             */
            keys: number | null;
            /** @description The machines that keep it. */
            machines: string[];
            /**
             * Format: int64
             * @description The etcd revision in that test restore.
             */
            revision: number | null;
            /**
             * Format: int64
             * @description Size in bytes.
             */
            size: number;
            /**
             * Format: int64
             * @description When the backup was taken.
             */
            taken: number;
            /** @description The targets that have it. */
            targets: string[];
            /** @description The cluster's Kubernetes version at the time of the backup. */
            version: string;
        };
        /** @description A reachable member, with the end of its log. */
        SurvivorView: {
            /** @description True if the site would continue with this node's state. */
            carries: boolean;
            /** @description The node's name. */
            host: string;
            /**
             * Format: int64
             * @description Index of its last log entry.
             */
            index: number;
            /** @description True if the recovery would name this node, which must then agree. */
            named: boolean;
            /** @description The node's key. */
            node: string;
            /**
             * Format: int64
             * @description Raft term of its last log entry.
             */
            term: number;
            /** @description True if it is a voter. */
            votes: boolean;
        };
        /** @description A place outside the site that backups are copied to. */
        TargetView: {
            /**
             * Format: int64
             * @description When it was last checked; none if no reachable writer has checked it yet.
             */
            checked: number | null;
            /** @description This site's copies there, newest first. */
            copies: components["schemas"]["CopyView"][];
            /** @description What failed then. */
            error: string | null;
            /**
             * Format: int32
             * @description Bandwidth limit in KiB/s; 0 for no limit.
             */
            kib_per_s: number;
            /**
             * Format: int32
             * @description Days for which each copy is locked.
             */
            lock_days: number;
            /** @description Its name. */
            name: string;
            /** @description What qb cannot do there, such as freeing space, and what would allow it. */
            note?: string | null;
            /** @description Its address. */
            url: string;
            /** @description The machines that can write there. */
            writers: string[];
        };
        /** @description A join token that has not expired. */
        TokenView: {
            /** @description Permitted networks of the machines; empty if all are permitted. */
            addresses: string[];
            /** @description Administrator who created it. */
            by: string;
            /**
             * Format: int64
             * @description When it expires, by the site's time.
             */
            expires: number;
            /** @description Fingerprint of the key, as in the logs of machines. */
            fingerprint: string;
            /** @description True if it is blocked, because the key that created it was revoked as compromised. */
            held: boolean;
            /** @description Pattern of permitted host names; none if all are permitted. */
            host: string | null;
            /** @description Digest of the intent that created it. */
            intent: string;
            /** @description Labels that the machines get, as `key=value`. */
            labels: string[];
            /**
             * Format: int32
             * @description Number of machines that it can still authorize.
             */
            left: number;
            /**
             * Format: int64
             * @description When it was created, by the site's time.
             */
            minted: number;
            /** @description Public key of the token. */
            token: string;
            /**
             * Format: int32
             * @description Number of machines that it authorizes.
             */
            uses: number;
            /**
             * Format: int32
             * @description Version of this document: 1.
             */
            v: number;
        };
        /** @description A part of a cluster that does not work: a node, a pod, a workload or a volume. */
        TroubleView: {
            /** @description What it is, such as `pod shop/cart-5d8f-x2x`. */
            about: string;
            /** @description True if the cluster itself needs it, such as a node or the DNS; else it is a workload. */
            core: boolean;
            /** @description The reason that Kubernetes reports, such as `CrashLoopBackOff`. */
            reason: string;
            /** @description The command that shows more; empty from agents that do not name one. */
            remedy: string;
            /**
             * Format: int32
             * @description How often the pod's containers were restarted.
             */
            restarts: number;
        };
        /** @description The pending updates of a machine's system, by the package lists that it has. */
        UpdatesView: {
            /**
             * Format: int64
             * @description When its package manager was asked.
             */
            checked: number;
            /** @description Why the pending updates are unknown; the counts are 0 then. */
            error: string | null;
            /**
             * Format: int32
             * @description How many of them an update leaves out.
             */
            kept_back: number;
            /** @description Whether installed updates take effect only after a reboot. */
            needs_reboot: boolean;
            /** @description At most 20 of them: first those that are kept back, then those for security. */
            packages: components["schemas"]["PendingUpdateView"][];
            /**
             * Format: int32
             * @description Pending updates, including those that are kept back. With zypper: packages and security patches.
             */
            pending: number;
            /**
             * Format: int64
             * @description When its newest package list arrived, of those with security updates if it has such; none without lists.
             */
            refreshed: number | null;
            /**
             * Format: int32
             * @description How many of them fix vulnerabilities.
             */
            security: number;
        };
        /** @description Certificates and backups of a control plane node, which it renews by itself. */
        UpkeepView: {
            /** @description The names and addresses in the certificate that the node's API server presents. Left out if that is not known. */
            api_names?: string[];
            /** @description The cluster's certificate authorities, which are never renewed. Left out before release 0.3.0. */
            authorities?: components["schemas"]["AuthorityView"][];
            /** @description The backups of the cluster's etcd on this node, newest first. */
            backups: components["schemas"]["BackupView"][];
            /** @description The node's signature of their times and digests, as base64. Left out before release 0.3.0. */
            backups_signature?: string | null;
            /** @description The Kubernetes certificate that expires first; empty if the certificates cannot be read. */
            certificate: string;
            /**
             * Format: int64
             * @description When it expires; 0 if the certificates cannot be read.
             */
            ends: number;
            etcd?: components["schemas"]["EtcdView"] | null;
            /** @description What to do about the error. */
            remedy: string;
            /** @description The last error; empty if there is none. */
            trouble: string;
        };
        /** @description The progress of an upload. */
        UploadView: {
            /**
             * Format: int64
             * @description The bytes that the relay has, and so the offset of the next piece.
             */
            received: number;
        };
        /** @description The backups of a site's volumes. */
        VolumeBackupsView: {
            /** @description The clusters whose volumes are backed up. */
            enabled: string[];
            /** @description Their nodes, and those that restore volumes. */
            nodes: components["schemas"]["NodeVolumesView"][];
            /** @description The repositories at targets and on machines, also those of lost machines and of other sites. */
            repositories: components["schemas"]["RepositoryView"][];
            /** @description The targets and machines that could not be asked, each with the reason. */
            unknown: string[];
            /**
             * Format: int32
             * @description Version of this document: 1.
             */
            v: number;
        };
        /** @description A volume's newest backup at one place. */
        VolumeCopyView: {
            /** @description `target NAME` or `node NAME`. */
            place: string;
            /**
             * Format: int64
             * @description When it was taken.
             */
            taken: number;
        };
        /** @description A restore of volumes on a node. */
        VolumeRestoreView: {
            /** @description What failed. */
            errors: string[];
            /** @description The digest of the intent that ordered it. */
            intent: string;
            /** @description Whether it has ended. */
            is_done: boolean;
            /** @description What was restored, and what was left out. */
            lines: string[];
            /** @description The claims whose data was read, each with the time of that data. */
            restored: components["schemas"]["RestoredVolumeView"][];
        };
        /** @description The backups of one volume. */
        VolumeView: {
            /** @description `NAMESPACE/NAME` of its claim. */
            claim: string;
            /** @description Its newest backup at each place. */
            copies: components["schemas"]["VolumeCopyView"][];
            /** @description Why its last backup did not reach every place. */
            problem: string | null;
        };
        /** @description Signature of a voter. */
        VoterSignature: {
            /** @description The voter's key. */
            key: string;
            /** @description The signature as base64, standard alphabet, padded. */
            sig: string;
        };
        /** @description A voter. */
        VoterView: {
            /** @description True if it is connected to the node that answers. */
            connected: boolean;
            /** @description Name. */
            host: string;
            /** @description True if it is the leader. */
            leader: boolean;
            /** @description The node's key. */
            node: string;
            /**
             * Format: int64
             * @description Raft id.
             */
            raft_id: number;
        };
        /** @description Why something waits. If there are several causes, this is the first. */
        WaitingOn: {
            /** @description What ends the wait. */
            clears: components["schemas"]["Clears"];
            /** @description Code of the cause, such as `node.authorize`. Codes never change. */
            code: string;
            /** @description The complete command that ends the wait; none if there is none. */
            command: string | null;
            /** @description The machine on which to run the command; none if any will do. */
            host: string | null;
            /**
             * Format: int32
             * @description Number of further causes.
             */
            more: number;
            /** @description The role that a person needs to end it; none if nobody has to act. */
            role: string | null;
            /**
             * Format: int64
             * @description When the wait began.
             */
            since: number;
            /** @description Name of what waits. */
            subject: string;
            /** @description Why it waits, as a sentence without its subject. */
            text: string;
        };
        /** @description An event of Kubernetes of type `Warning`. */
        WarningView: {
            /** @description What it is about: `pod shop/cart-x2x`. */
            about: string;
            /**
             * Format: int32
             * @description How often it happened.
             */
            count: number;
            /** @description When it happened last, as Kubernetes writes it (RFC 3339). */
            last: string;
            /** @description Its message. */
            message: string;
            /** @description Its reason: `FailedMount`. */
            reason: string;
        };
        /** @description A cluster's workloads. */
        WorkloadsView: {
            /** @description Failures, the most severe first; at most 200. */
            failures: components["schemas"]["FailureView"][];
            /**
             * @description Whether log lines are included: for operators and owners, at voters and the cluster's control plane nodes. Never
             *     for a pipeline's key or through a relay.
             */
            logs: boolean;
            /** @description The namespaces that have pods. */
            namespaces: components["schemas"]["NamespaceView"][];
            /**
             * Format: int64
             * @description When a control plane node read them.
             */
            read: number;
            /**
             * Format: int32
             * @description Version of this document: 1.
             */
            v: number;
            /** @description Kubernetes' warnings, the newest first; at most 100. */
            warnings: components["schemas"]["WarningView"][];
        };
        /** @description The step that a node is working on. */
        WorkView: {
            /** @description What failed, why, and what to do; none if it did not fail. */
            error: string | null;
            /**
             * Format: int64
             * @description When this state began.
             */
            since: number;
            /** @description Stage: `prepare`, `initialize`, `join` or `leave`. */
            stage: string;
            /** @description `checking`, `applying`, `verifying`, `done` or `failed`. */
            state: string;
            /**
             * Format: int32
             * @description Number of the step, from 1.
             */
            step: number;
            /**
             * Format: int32
             * @description Number of steps of the stage.
             */
            steps: number;
            /** @description Title of the step. */
            title: string;
        };
    };
    responses: never;
    parameters: never;
    requestBodies: never;
    headers: never;
    pathItems: never;
}
export type AccessView = components['schemas']['AccessView'];
export type AddonState = components['schemas']['AddonState'];
export type AddonView = components['schemas']['AddonView'];
export type AdminKeyView = components['schemas']['AdminKeyView'];
export type AdminView = components['schemas']['AdminView'];
export type AdoptableNode = components['schemas']['AdoptableNode'];
export type AdoptableView = components['schemas']['AdoptableView'];
export type AdoptionState = components['schemas']['AdoptionState'];
export type AgentUpgradeState = components['schemas']['AgentUpgradeState'];
export type AgentUpgradeView = components['schemas']['AgentUpgradeView'];
export type AlertRulesView = components['schemas']['AlertRulesView'];
export type AlertView = components['schemas']['AlertView'];
export type ApprovalsView = components['schemas']['ApprovalsView'];
export type Attestation = components['schemas']['Attestation'];
export type AuditExport = components['schemas']['AuditExport'];
export type AuditView = components['schemas']['AuditView'];
export type AuthorityView = components['schemas']['AuthorityView'];
export type BackupTargetsView = components['schemas']['BackupTargetsView'];
export type BackupView = components['schemas']['BackupView'];
export type BundleProgress = components['schemas']['BundleProgress'];
export type BundleView = components['schemas']['BundleView'];
export type BusyPort = components['schemas']['BusyPort'];
export type CapacityView = components['schemas']['CapacityView'];
export type CareView = components['schemas']['CareView'];
export type CertificateRequest = components['schemas']['CertificateRequest'];
export type CertificateView = components['schemas']['CertificateView'];
export type ChannelView = components['schemas']['ChannelView'];
export type CitedIntent = components['schemas']['CitedIntent'];
export type Clears = components['schemas']['Clears'];
export type ClusterAccessView = components['schemas']['ClusterAccessView'];
export type ClusterState = components['schemas']['ClusterState'];
export type ClusterUpgradeState = components['schemas']['ClusterUpgradeState'];
export type ClusterUpgradeView = components['schemas']['ClusterUpgradeView'];
export type ClusterView = components['schemas']['ClusterView'];
export type CopyView = components['schemas']['CopyView'];
export type Counts = components['schemas']['Counts'];
export type DoorView = components['schemas']['DoorView'];
export type DownloadableView = components['schemas']['DownloadableView'];
export type DownloadRequest = components['schemas']['DownloadRequest'];
export type DownloadState = components['schemas']['DownloadState'];
export type DownloadView = components['schemas']['DownloadView'];
export type DrainPolicyView = components['schemas']['DrainPolicyView'];
export type Envelope = components['schemas']['Envelope'];
export type EnvelopeSignature = components['schemas']['EnvelopeSignature'];
export type EtcdView = components['schemas']['EtcdView'];
export type Event = components['schemas']['Event'];
export type Facts = components['schemas']['Facts'];
export type FailureView = components['schemas']['FailureView'];
export type FencedView = components['schemas']['FencedView'];
export type Finding = components['schemas']['Finding'];
export type FleetAppend = components['schemas']['FleetAppend'];
export type FleetArchive = components['schemas']['FleetArchive'];
export type FleetArchiveView = components['schemas']['FleetArchiveView'];
export type FleetBundleView = components['schemas']['FleetBundleView'];
export type FleetCharters = components['schemas']['FleetCharters'];
export type FleetCheckpoint = components['schemas']['FleetCheckpoint'];
export type FleetCheckpointView = components['schemas']['FleetCheckpointView'];
export type FleetCopyView = components['schemas']['FleetCopyView'];
export type FleetLogView = components['schemas']['FleetLogView'];
export type FleetPartialLog = components['schemas']['FleetPartialLog'];
export type FleetPartsView = components['schemas']['FleetPartsView'];
export type FleetPendingView = components['schemas']['FleetPendingView'];
export type FleetProofsRequest = components['schemas']['FleetProofsRequest'];
export type FleetProofView = components['schemas']['FleetProofView'];
export type FleetRegistration = components['schemas']['FleetRegistration'];
export type FleetReportsView = components['schemas']['FleetReportsView'];
export type FleetRestore = components['schemas']['FleetRestore'];
export type FleetSiteView = components['schemas']['FleetSiteView'];
export type FleetView = components['schemas']['FleetView'];
export type GrantView = components['schemas']['GrantView'];
export type GroupNodeView = components['schemas']['GroupNodeView'];
export type GroupsView = components['schemas']['GroupsView'];
export type Head = components['schemas']['Head'];
export type HealingNodeView = components['schemas']['HealingNodeView'];
export type HealingView = components['schemas']['HealingView'];
export type HistoryView = components['schemas']['HistoryView'];
export type IntentState = components['schemas']['IntentState'];
export type IntentView = components['schemas']['IntentView'];
export type InvitationView = components['schemas']['InvitationView'];
export type InviteRequest = components['schemas']['InviteRequest'];
export type JoinedView = components['schemas']['JoinedView'];
export type JoinKey = components['schemas']['JoinKey'];
export type JoinKeyClass = components['schemas']['JoinKeyClass'];
export type JoinLinkView = components['schemas']['JoinLinkView'];
export type JoinRequest = components['schemas']['JoinRequest'];
export type JoinRequestView = components['schemas']['JoinRequestView'];
export type JoinStatusView = components['schemas']['JoinStatusView'];
export type JoinSubmission = components['schemas']['JoinSubmission'];
export type KeyClass = components['schemas']['KeyClass'];
export type KubernetesView = components['schemas']['KubernetesView'];
export type LinkView = components['schemas']['LinkView'];
export type LoginChallenge = components['schemas']['LoginChallenge'];
export type LoginView = components['schemas']['LoginView'];
export type LossEffectView = components['schemas']['LossEffectView'];
export type LossesView = components['schemas']['LossesView'];
export type MaintenancePolicyView = components['schemas']['MaintenancePolicyView'];
export type MaintenanceView = components['schemas']['MaintenanceView'];
export type ManifestView = components['schemas']['ManifestView'];
export type MemberView = components['schemas']['MemberView'];
export type MetricsTokenView = components['schemas']['MetricsTokenView'];
export type NamespaceView = components['schemas']['NamespaceView'];
export type NodeGroupView = components['schemas']['NodeGroupView'];
export type NodeLossView = components['schemas']['NodeLossView'];
export type NodeRole = components['schemas']['NodeRole'];
export type NodeState = components['schemas']['NodeState'];
export type NodeUpgradeState = components['schemas']['NodeUpgradeState'];
export type NodeUpgradeView = components['schemas']['NodeUpgradeView'];
export type NodeView = components['schemas']['NodeView'];
export type NodeVolumesView = components['schemas']['NodeVolumesView'];
export type OrgMemberView = components['schemas']['OrgMemberView'];
export type OrgRole = components['schemas']['OrgRole'];
export type OrgSiteView = components['schemas']['OrgSiteView'];
export type OrgView = components['schemas']['OrgView'];
export type PackagesView = components['schemas']['PackagesView'];
export type PackageView = components['schemas']['PackageView'];
export type PendingUpdateView = components['schemas']['PendingUpdateView'];
export type PlannedNode = components['schemas']['PlannedNode'];
export type PlannedStage = components['schemas']['PlannedStage'];
export type PlanRequest = components['schemas']['PlanRequest'];
export type PlanView = components['schemas']['PlanView'];
export type PortHeard = components['schemas']['PortHeard'];
export type PortWord = components['schemas']['PortWord'];
export type PreflightCause = components['schemas']['PreflightCause'];
export type PreflightChange = components['schemas']['PreflightChange'];
export type PreflightDiff = components['schemas']['PreflightDiff'];
export type PreflightMissing = components['schemas']['PreflightMissing'];
export type PreflightNode = components['schemas']['PreflightNode'];
export type PreflightPair = components['schemas']['PreflightPair'];
export type PreflightPort = components['schemas']['PreflightPort'];
export type PreflightRequest = components['schemas']['PreflightRequest'];
export type PreflightRun = components['schemas']['PreflightRun'];
export type PreflightView = components['schemas']['PreflightView'];
export type Problem = components['schemas']['Problem'];
export type Proto = components['schemas']['Proto'];
export type QueueEntryView = components['schemas']['QueueEntryView'];
export type QueueView = components['schemas']['QueueView'];
export type RecoveryView = components['schemas']['RecoveryView'];
export type RegisteredView = components['schemas']['RegisteredView'];
export type Registration = components['schemas']['Registration'];
export type RegistriesView = components['schemas']['RegistriesView'];
export type RegistryNodeView = components['schemas']['RegistryNodeView'];
export type RegistryView = components['schemas']['RegistryView'];
export type RelayChannelView = components['schemas']['RelayChannelView'];
export type RelayView = components['schemas']['RelayView'];
export type ReplacementView = components['schemas']['ReplacementView'];
export type RepositoryView = components['schemas']['RepositoryView'];
export type RestoredVolumeView = components['schemas']['RestoredVolumeView'];
export type RestoreView = components['schemas']['RestoreView'];
export type Role = components['schemas']['Role'];
export type RoleRequest = components['schemas']['RoleRequest'];
export type RotationView = components['schemas']['RotationView'];
export type RuleView = components['schemas']['RuleView'];
export type SampleView = components['schemas']['SampleView'];
export type Says = components['schemas']['Says'];
export type ScheduleView = components['schemas']['ScheduleView'];
export type ServiceLogView = components['schemas']['ServiceLogView'];
export type SessionView = components['schemas']['SessionView'];
export type Settings = components['schemas']['Settings'];
export type Severity = components['schemas']['Severity'];
export type SignedBody = components['schemas']['SignedBody'];
export type SignedChannelView = components['schemas']['SignedChannelView'];
export type SilenceView = components['schemas']['SilenceView'];
export type SiteClaim = components['schemas']['SiteClaim'];
export type SiteView = components['schemas']['SiteView'];
export type SsoFlow = components['schemas']['SsoFlow'];
export type SsoLogin = components['schemas']['SsoLogin'];
export type SsoLogins = components['schemas']['SsoLogins'];
export type SsoPersonView = components['schemas']['SsoPersonView'];
export type StageView = components['schemas']['StageView'];
export type StoredBackupView = components['schemas']['StoredBackupView'];
export type SurvivorView = components['schemas']['SurvivorView'];
export type TargetView = components['schemas']['TargetView'];
export type TokenView = components['schemas']['TokenView'];
export type TroubleView = components['schemas']['TroubleView'];
export type UpdatesView = components['schemas']['UpdatesView'];
export type UpkeepView = components['schemas']['UpkeepView'];
export type UploadView = components['schemas']['UploadView'];
export type VolumeBackupsView = components['schemas']['VolumeBackupsView'];
export type VolumeCopyView = components['schemas']['VolumeCopyView'];
export type VolumeRestoreView = components['schemas']['VolumeRestoreView'];
export type VolumeView = components['schemas']['VolumeView'];
export type VoterSignature = components['schemas']['VoterSignature'];
export type VoterView = components['schemas']['VoterView'];
export type WaitingOn = components['schemas']['WaitingOn'];
export type WarningView = components['schemas']['WarningView'];
export type WorkloadsView = components['schemas']['WorkloadsView'];
export type WorkView = components['schemas']['WorkView'];
export type $defs = Record<string, never>;
export type operations = Record<string, never>;
