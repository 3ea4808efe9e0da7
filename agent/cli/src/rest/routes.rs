//! The routes, each with its command and the arguments that a request may set. Types and descriptions of the fields come
//! from the command's grammar. A field for a file holds its content. No route has an argument that names a folder or a variable.

/// How a route is answered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// With the command's document.
    Read,
    /// With an operation. It has a dry run.
    Change,
    /// With an operation. Its command takes no `--plan`.
    Task,
    /// With a kubeconfig that has a private key, and is therefore not stored as an operation.
    Kubeconfig,
}

/// A method on a path. Lists of words are separated by spaces.
#[derive(Debug, Clone, Copy)]
pub(super) struct Route {
    pub method: &'static str,
    pub path: &'static str,
    /// The `operationId`, after which generated clients name their functions.
    pub id: &'static str,
    /// Nouns and verb.
    pub command: &'static str,
    pub kind: Kind,
    /// Names for the command's positional arguments, in their order.
    pub objects: &'static str,
    /// Its flags, without `--`. One that ends with `!` is required.
    pub flags: [&'static str; 2],
    /// Arguments that it always gets.
    pub fixed: &'static str,
    /// A field, and its value if the request has none.
    pub default: Option<(&'static str, &'static str)>,
    /// Whether its body is the file of `qb apply`. Its other fields are then in the query.
    pub takes_file: bool,
    /// The schema of a read's answer, in brackets for a list; empty for an object without one.
    pub answer: &'static str,
}

const fn change(method: &'static str, path: &'static str, id: &'static str, command: &'static str) -> Route {
    let kind = Kind::Change;
    Route {
        method,
        path,
        id,
        command,
        kind,
        objects: "",
        flags: ["", ""],
        fixed: "",
        default: None,
        takes_file: false,
        answer: "",
    }
}

const fn get(path: &'static str, id: &'static str, command: &'static str, answer: &'static str) -> Route {
    Route { kind: Kind::Read, answer, ..change("get", path, id, command) }
}

const fn post(path: &'static str, id: &'static str, command: &'static str) -> Route {
    change("post", path, id, command)
}

const fn task(path: &'static str, id: &'static str, command: &'static str) -> Route {
    Route { kind: Kind::Task, ..post(path, id, command) }
}

impl Route {
    const fn objects(self, objects: &'static str) -> Self {
        Self { objects, ..self }
    }

    const fn flags(self, flags: &'static str) -> Self {
        Self { flags: [flags, self.flags[1]], ..self }
    }

    /// Adds flags that several routes share.
    const fn and(self, shared: &'static str) -> Self {
        Self { flags: [self.flags[0], shared], ..self }
    }

    /// Gives a field a value for requests that lack it.
    const fn or(self, field: &'static str, value: &'static str) -> Self {
        Self { default: Some((field, value)), ..self }
    }

    /// Whether its fields are in a JSON body, and not in the query.
    pub(super) fn has_body(&self) -> bool {
        !matches!(self.method, "get" | "delete") && !self.takes_file
    }

    /// Whether it is answered with an operation.
    pub(super) fn has_operation(&self) -> bool {
        matches!(self.kind, Kind::Change | Kind::Task)
    }
}

const DRAIN: &str = "delete-emptydir-data force timeout on-timeout";
const MAINTAIN: &str = "cluster all batch window for every";
const ADDON: &str = "version bundle any-kubernetes file chart repo values namespace image skip-image arch timeout \
    offline api-version refresh regenerate allow-unverified-images";
const REGISTRY: &str = "mirror mirrors-only ca insecure user password-file token-file client-cert client-key";
const SCHEDULE: &str = "every hourly daily monthly confirm";
const TARGET: &str = "secret-file trust region from limit lock-days";
const CHANNEL: &str = "url secret-file trust to sender severity hours after repeat alive";
const ROLLOUT: &str =
    "sites all-sites waves canary soak health-timeout max-failures ignore-windows bandwidth";

#[rustfmt::skip]
pub(super) const ROUTES: &[Route] = &[
    get("/v1/sites", "listSites", "site list", "[]"),
    get("/v1/sites/{site}", "getSite", "site status", "SiteView"),
    get("/v1/sites/{site}/install-line", "getInstallLine", "package line", ""),
    Route { takes_file: true, ..post("/v1/sites/{site}/apply", "applyFile", "apply").flags("file confirm") },
    get("/v1/sites/{site}/alerts", "listAlerts", "alert list", "[AlertView]"),
    post("/v1/sites/{site}/alerts/silence", "silenceAlerts", "alert silence").objects("rule").flags("on for reason"),
    post("/v1/sites/{site}/alerts/unsilence", "unsilenceAlerts", "alert unsilence").objects("rule").flags("on"),
    get("/v1/sites/{site}/alerts/channels", "listChannels", "alert channel list", "[ChannelView]"),
    change("put", "/v1/sites/{site}/alerts/channels/{channel}", "setChannel", "alert channel add").objects("channel kind").flags(CHANNEL).and("cluster from relay"),
    change("delete", "/v1/sites/{site}/alerts/channels/{channel}", "removeChannel", "alert channel remove").objects("channel"),
    post("/v1/sites/{site}/alerts/channels/{channel}/test", "testChannel", "alert channel test").objects("channel"),
    task("/v1/sites/{site}/preflight", "runPreflight", "preflight").objects("nodes").flags("driver").or("driver", "kubeadm"),

    get("/v1/sites/{site}/nodes", "listNodes", "node list", "[NodeView]"),
    post("/v1/sites/{site}/nodes", "authorizeNodes", "node authorize").objects("nodes").flags("waiting"),
    get("/v1/sites/{site}/nodes/{node}", "getNode", "node show", "NodeView").objects("node"),
    change("delete", "/v1/sites/{site}/nodes/{node}", "revokeNode", "node revoke").objects("node").flags("then confirm!"),
    change("patch", "/v1/sites/{site}/nodes/{node}/labels", "labelNode", "node label").objects("node labels"),
    post("/v1/sites/{site}/nodes/{node}/rename", "renameNode", "node rename").objects("node name"),
    post("/v1/sites/{site}/maintenance/cordon", "cordonNodes", "node cordon").objects("nodes").flags(MAINTAIN),
    post("/v1/sites/{site}/maintenance/uncordon", "uncordonNodes", "node uncordon").objects("nodes").flags(MAINTAIN),
    post("/v1/sites/{site}/maintenance/drain", "drainNodes", "node drain").objects("nodes").flags(MAINTAIN).and(DRAIN),
    post("/v1/sites/{site}/maintenance/reboot", "rebootNodes", "node reboot").objects("nodes").flags(MAINTAIN).and(DRAIN),
    post("/v1/sites/{site}/maintenance/update", "updateNodes", "node update").objects("nodes").flags("cluster all batch window for every security").and(DRAIN),
    post("/v1/sites/{site}/maintenance/halt", "haltMaintenance", "node halt").objects("name"),
    post("/v1/sites/{site}/agents/upgrade", "upgradeAgents", "agent upgrade").objects("bundle").flags("first first-zone batch queue"),
    get("/v1/sites/{site}/tokens", "listTokens", "token list", "[TokenView]"),
    post("/v1/sites/{site}/tokens", "mintToken", "token mint").flags("uses expires host cidr label"),
    change("delete", "/v1/sites/{site}/tokens/{token}", "revokeToken", "token revoke").objects("token"),

    get("/v1/sites/{site}/backups", "listBackups", "backup list", "[]"),
    get("/v1/sites/{site}/backups/schedule", "getSchedule", "backup schedule", ""),
    change("patch", "/v1/sites/{site}/backups/schedule", "setSchedule", "backup schedule").flags(SCHEDULE),
    get("/v1/sites/{site}/backups/targets", "listTargets", "backup target list", "[TargetView]"),
    change("put", "/v1/sites/{site}/backups/targets/{target}", "setTarget", "backup target add").objects("target address").flags(TARGET),
    change("delete", "/v1/sites/{site}/backups/targets/{target}", "removeTarget", "backup target remove").objects("target"),
    get("/v1/sites/{site}/backups/volumes", "listVolumeBackups", "backup volumes list", ""),
    change("put", "/v1/sites/{site}/backups/volumes/{cluster}", "enableVolumeBackups", "backup volumes enable").objects("cluster").flags("neighbours limit"),
    change("delete", "/v1/sites/{site}/backups/volumes/{cluster}", "disableVolumeBackups", "backup volumes disable").objects("cluster"),
    post("/v1/sites/{site}/backups/volumes/{cluster}/restore", "restoreVolumes", "backup volumes restore").objects("cluster claims").flags("on at replace confirm"),

    get("/v1/sites/{site}/bundles", "listBundles", "bundle list", "[BundleView]"),
    Route { fixed: "--driver=kubeadm --on-site", ..task("/v1/sites/{site}/bundles", "downloadKubernetes", "bundle build").flags("version! arch allow-untested allow-unverified-images") },
    post("/v1/sites/{site}/publishers", "trustPublisher", "bundle trust").objects("name public_key"),

    get("/v1/sites/{site}/clusters", "listClusters", "cluster list", "[ClusterView]"),
    post("/v1/sites/{site}/clusters", "createCluster", "cluster create").objects("name").flags("driver version bundle pods services endpoint cni").or("driver", "kubeadm"),
    get("/v1/sites/{site}/clusters/{cluster}", "getCluster", "cluster show", "ClusterView").objects("cluster"),
    change("delete", "/v1/sites/{site}/clusters/{cluster}", "deleteCluster", "cluster delete").objects("cluster").flags("confirm!"),
    get("/v1/sites/{site}/clusters/{cluster}/health", "getClusterHealth", "cluster health", "").objects("cluster"),
    get("/v1/sites/{site}/clusters/{cluster}/workloads", "getWorkloads", "cluster workloads", "").objects("cluster"),
    post("/v1/sites/{site}/clusters/{cluster}/attach", "attachNodes", "cluster attach").objects("cluster nodes").flags("count auto control-plane control-planes ignore queue"),
    post("/v1/sites/{site}/clusters/{cluster}/detach", "detachNodes", "cluster detach").objects("cluster nodes").flags("confirm").and(DRAIN).or("confirm", ""),
    post("/v1/sites/{site}/clusters/{cluster}/upgrade", "upgradeCluster", "cluster upgrade").objects("cluster").flags("version bundle same-version batch ignore queue").and(DRAIN),
    post("/v1/sites/{site}/clusters/{cluster}/halt", "haltUpgrade", "cluster halt").objects("cluster"),
    post("/v1/sites/{site}/clusters/{cluster}/backups", "backUpCluster", "cluster backup").objects("cluster"),
    post("/v1/sites/{site}/clusters/{cluster}/restore", "restoreCluster", "cluster restore").objects("cluster backup").flags("on confirm!"),
    change("patch", "/v1/sites/{site}/clusters/{cluster}/options", "setOptions", "cluster set").objects("cluster options").flags("rotate-key queue"),
    Route { kind: Kind::Kubeconfig, ..post("/v1/sites/{site}/clusters/{cluster}/kubeconfig", "createKubeconfig", "cluster kubeconfig").objects("cluster").flags("direct endpoint") },
    get("/v1/sites/{site}/clusters/{cluster}/registries", "listRegistries", "cluster registry list", "[]").objects("cluster"),
    change("put", "/v1/sites/{site}/clusters/{cluster}/registries/{host}", "setRegistry", "cluster registry set").objects("cluster host").flags(REGISTRY),
    change("delete", "/v1/sites/{site}/clusters/{cluster}/registries/{host}", "removeRegistry", "cluster registry remove").objects("cluster host").flags("login settings"),
    get("/v1/sites/{site}/clusters/{cluster}/addons", "listAddons", "cluster addon list", "[]").objects("cluster"),
    change("put", "/v1/sites/{site}/clusters/{cluster}/addons/{addon}", "setAddon", "cluster addon set").objects("cluster addon options").flags(ADDON),
    change("delete", "/v1/sites/{site}/clusters/{cluster}/addons/{addon}", "removeAddon", "cluster addon remove").objects("cluster addon").flags("delete confirm"),
    post("/v1/sites/{site}/clusters/{cluster}/grant", "grantRole", "cluster grant").objects("cluster admin").flags("group namespace role for"),
    post("/v1/sites/{site}/clusters/{cluster}/ungrant", "ungrantRole", "cluster ungrant").objects("cluster admin").flags("group namespace"),

    get("/v1/sites/{site}/admins", "listAdmins", "admin list", "[AdminView]"),
    post("/v1/sites/{site}/admins", "addAdmin", "admin add").objects("id").flags("name role public-key class expires"),
    change("delete", "/v1/sites/{site}/admins/{admin}", "removeAdmin", "admin remove").objects("admin").flags("compromised confirm!"),
    get("/v1/sites/{site}/intents", "listIntents", "intent list", "[IntentView]"),
    get("/v1/sites/{site}/intents/{intent}", "getIntent", "intent show", "IntentView").objects("intent"),
    post("/v1/sites/{site}/intents/{intent}/withdraw", "withdrawIntent", "intent withdraw").objects("intent"),

    get("/v1/fleets", "listFleets", "fleet list", "[]"),
    get("/v1/fleets/{fleet}/status", "getFleetStatus", "fleet status", ""),
    post("/v1/fleets/{fleet}/clusters/{cluster}/upgrade", "upgradeClusters", "cluster upgrade").objects("cluster").flags("version bundle same-version batch ignore").and(ROLLOUT),
    change("patch", "/v1/fleets/{fleet}/clusters/{cluster}/options", "setFleetOptions", "cluster set").objects("cluster options").and(ROLLOUT),
    change("put", "/v1/fleets/{fleet}/clusters/{cluster}/addons/{addon}", "setFleetAddon", "cluster addon set").objects("cluster addon options").flags(ADDON).and(ROLLOUT),
    change("put", "/v1/fleets/{fleet}/clusters/{cluster}/registries/{host}", "setFleetRegistry", "cluster registry set").objects("cluster host").flags(REGISTRY).and(ROLLOUT),
    change("patch", "/v1/fleets/{fleet}/backups/schedule", "setFleetSchedule", "backup schedule").flags(SCHEDULE).and(ROLLOUT),
    change("put", "/v1/fleets/{fleet}/backups/targets/{target}", "setFleetTarget", "backup target add").objects("target address").flags(TARGET).and(ROLLOUT),
    get("/v1/fleets/{fleet}/channels", "listFleetChannels", "fleet channel list", "[]"),
    change("put", "/v1/fleets/{fleet}/channels/{channel}", "setFleetChannel", "fleet channel add").objects("channel kind").flags(CHANNEL),
    change("delete", "/v1/fleets/{fleet}/channels/{channel}", "removeFleetChannel", "fleet channel remove").objects("channel"),
    post("/v1/fleets/{fleet}/channels/{channel}/test", "testFleetChannel", "fleet channel test").objects("channel"),
    post("/v1/fleets/{fleet}/maintenance/update", "updateFleetNodes", "node update").flags("cluster all batch security").and(ROLLOUT),
    post("/v1/fleets/{fleet}/agents/upgrade", "upgradeFleetAgents", "agent upgrade").objects("bundle").flags("batch").and(ROLLOUT),
    get("/v1/fleets/{fleet}/orders", "listOrders", "fleet order list", "[]"),
    get("/v1/fleets/{fleet}/orders/{order}", "getOrder", "fleet order show", "").objects("order"),
    post("/v1/fleets/{fleet}/orders/{order}/pause", "pauseOrder", "fleet order pause").objects("order"),
    post("/v1/fleets/{fleet}/orders/{order}/resume", "resumeOrder", "fleet order resume").objects("order").flags("max-failures"),
    post("/v1/fleets/{fleet}/orders/{order}/retry", "retryOrder", "fleet order retry").objects("order").flags("confirm"),
    post("/v1/fleets/{fleet}/orders/{order}/withdraw", "withdrawOrder", "fleet order withdraw").objects("order"),
];
