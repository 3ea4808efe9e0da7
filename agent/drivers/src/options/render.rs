//! What published options become on one node: flags of its control plane, the files that they name, and fields of the
//! kubelet's configuration.
//!
//! A file's name says what it holds, so other content means another flag, and the kubelet restarts the component.

use serde_json::{Value, json};

use super::inherited::{self, FLAG as ENCRYPTION_FLAG, Inherited};
use super::keyring::Keyring;
use super::table::{AUDIT, CIS, IMAGE_CLEANUP, KUBELET_CERTIFICATES, POD_SECURITY, PROFILING};
use super::{Published, restart};
use crate::yaml::edit;

/// The components that options concern, as kubeadm names their manifests. The API server comes first.
pub const COMPONENTS: [&str; 3] = ["kube-apiserver", "kube-controller-manager", "kube-scheduler"];
/// The folder of the files, below the root. API servers have its parent mounted.
pub const FILES: &str = "etc/kubernetes/pki/qb";
/// The folder of the API server's audit log.
pub const LOGS: &str = "/var/log/kubernetes";
const VOLUME: &str = "qb-audit-log";

/// Cipher suites of TLS 1.2 with forward secrecy and authenticated encryption. Those of TLS 1.3 cannot be chosen.
const CIPHERS: [&str; 4] = [
    "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384",
    "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
    "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384",
];

/// The fields of the kubelet's configuration that options set, and the flags that override them.
const KUBELET_FLAGS: [(&str, &str); 9] = [
    ("containerLogMaxFiles", "container-log-max-files"),
    ("containerLogMaxSize", "container-log-max-size"),
    ("imageGCHighThresholdPercent", "image-gc-high-threshold"),
    ("imageGCLowThresholdPercent", "image-gc-low-threshold"),
    ("maxPods", "max-pods"),
    ("podPidsLimit", "pod-max-pids"),
    ("serverTLSBootstrap", "rotate-server-certificates"),
    ("systemReserved", "system-reserved"),
    ("tlsCipherSuites", "tls-cipher-suites"),
];

/// A flag that qb manages, and its value; none if it is to be absent.
type Flag = (String, Option<String>);

impl Published {
    pub(super) fn value(&self, name: &str) -> Option<&str> {
        self.options.get(name).map(String::as_str)
    }

    /// Whether an option that is a switch is on.
    pub fn is_on(&self, name: &str) -> bool {
        self.value(name) == Some("on")
    }

    fn audits(&self) -> bool {
        self.is_on(AUDIT)
    }

    fn encryption_file(&self) -> Option<String> {
        (self.read_keys > 0).then(|| format!("encryption-{}-{}.json", self.read_keys, self.write_key))
    }

    fn admission_file(&self) -> Option<String> {
        self.value(POD_SECURITY).map(|level| format!("pod-security-{level}.json"))
    }

    fn flags(&self, component: &str) -> Vec<Flag> {
        let mut all = Vec::new();
        let mut add = |flag: &str, value: Option<String>| all.push((flag.to_owned(), value));
        let path = |name: String| format!("/{FILES}/{name}");
        let is_server = component == COMPONENTS[0];
        for name in &self.managed {
            let if_on = |value: &str| self.is_on(name).then(|| value.to_owned());
            match name.as_str() {
                PROFILING => add(PROFILING, self.value(name).map(|value| (value == "on").to_string())),
                AUDIT if is_server => {
                    let (policy, log) = (path("audit-policy.json".into()), format!("{LOGS}/audit.log"));
                    let limits = [
                        ("audit-log-maxage", "30"),
                        ("audit-log-maxbackup", "10"),
                        ("audit-log-maxsize", "100"),
                    ];
                    for (flag, value) in [("audit-policy-file", policy.as_str()), ("audit-log-path", &log)]
                        .into_iter()
                        .chain(limits)
                    {
                        add(flag, self.audits().then(|| value.to_owned()));
                    }
                }
                CIS if is_server => {
                    add("service-account-extend-token-expiration", if_on("false"));
                    add("tls-cipher-suites", if_on(&CIPHERS.join(",")));
                }
                CIS if component == COMPONENTS[1] => add("terminated-pod-gc-threshold", if_on("1000")),
                KUBELET_CERTIFICATES if is_server => {
                    add("kubelet-certificate-authority", if_on("/etc/kubernetes/pki/ca.crt"));
                }
                POD_SECURITY if is_server => {
                    add("admission-control-config-file", self.admission_file().map(path));
                }
                other => {
                    if let Some(flag) = other.strip_prefix("api-server.").filter(|_| is_server) {
                        add(flag, self.value(name).map(str::to_owned));
                    }
                }
            }
        }
        if let Some(file) = self.encryption_file().filter(|_| is_server) {
            add(ENCRYPTION_FLAG, Some(path(file)));
        }
        all
    }

    /// The files in [`FILES`], by name.
    pub fn files(&self, keys: &Keyring<'_>) -> Vec<(String, String)> {
        let audit = self.audits().then(|| ("audit-policy.json".to_owned(), audit_policy()));
        let admission = self.admission_file().zip(self.value(POD_SECURITY).map(admission));
        let encryption = self.encryption_file().map(|name| (name, self.encryption(keys)));
        [audit, admission, encryption]
            .into_iter()
            .flatten()
            .map(|(name, file)| (name, format!("{file:#}\n")))
            .collect()
    }

    /// The first key of the first provider writes; all read. Inherited providers write until qb has a key to write with.
    fn encryption(&self, ring: &Keyring<'_>) -> Value {
        let mut numbers: Vec<u32> = (1..=self.read_keys).rev().collect();
        numbers.sort_by_key(|number| *number != self.write_key);
        let keys = numbers.into_iter().map(|number| ring.key(number)).chain(ring.others().iter().cloned());
        let keys: Vec<Value> = keys.map(|(name, secret)| json!({"name": name, "secret": secret})).collect();
        let (mut providers, mut resources) =
            ring.inherited.as_ref().map(Inherited::divide).unwrap_or_default();
        let plain = json!({"identity": {}});
        if !providers.contains(&plain) {
            providers.push(plain);
        }
        let at = if self.write_key == 0 { providers.len() } else { 0 };
        providers.insert(at, json!({"secretbox": {"keys": keys}}));
        // Before any wildcard, which would hide it.
        resources.insert(0, json!({"resources": ["secrets"], "providers": providers}));
        inherited::configuration(&resources)
    }

    /// Whether an option that is or was set concerns this component, or `kubelet`.
    pub fn concerns(&self, component: &str) -> bool {
        match component {
            "kubelet" => self.managed.iter().any(|name| !self.kubelet_fields(name).is_empty()),
            _ => !self.flags(component).is_empty(),
        }
    }

    /// How the arguments of a component's running process differ from these options, as in `without --profiling=false`;
    /// none if they agree. For `kubelet`, that is a flag that overrides a field of its configuration.
    pub fn mismatch(&self, component: &str, arguments: &[String]) -> Option<String> {
        // The last occurrence of a flag counts.
        let given =
            |flag: &str| arguments.iter().rfind(|one| one.split('=').next() == Some(&format!("--{flag}")));
        if component == "kubelet" {
            let mut fields = self.options.keys().flat_map(|name| self.kubelet_fields(name));
            return fields.find_map(|(path, value)| {
                let (_, flag) = KUBELET_FLAGS.iter().find(|(field, _)| path.starts_with(field))?;
                let value = value?;
                let same =
                    format!("--{flag}={}", value.as_str().map_or_else(|| value.to_string(), str::to_owned));
                let other = given(flag).filter(|given| **given != same)?;
                Some(format!(
                    "with {other}, which overrides {path}; remove that flag and restart the kubelet"
                ))
            });
        }
        self.flags(component).into_iter().find_map(|(flag, value)| match value {
            Some(value) => {
                let wanted = format!("--{flag}={value}");
                (given(&flag) != Some(&wanted)).then(|| format!("without {wanted}"))
            }
            None => given(&flag).map(|_| format!("with --{flag}, which was reset")),
        })
    }

    /// How the configuration of a running kubelet differs from the options that are set, as in
    /// `maxPods=50 instead of 200`; none if they agree.
    pub fn kubelet_mismatch(&self, running: &Value) -> Option<String> {
        let mut fields = self.options.keys().flat_map(|name| self.kubelet_fields(name));
        fields.find_map(|(path, wanted)| {
            let (wanted, found) = (wanted?, path.split('.').fold(running, |value, key| &value[key]));
            (*found != wanted).then(|| match found {
                Value::Null => format!("{path} unset instead of {wanted}"),
                _ => format!("{path}={found} instead of {wanted}"),
            })
        })
    }

    /// A component's manifest with these options; none if it has them. An API server that they concern also gets the flag
    /// that ends its watches at a shutdown.
    ///
    /// # Errors
    /// It is not a manifest of kubeadm, or somebody set up encryption by hand.
    pub fn manifest(&self, component: &str, text: &str) -> Result<Option<String>, String> {
        self.edit_manifest(component, text, component == COMPONENTS[0] && self.concerns(component))
    }

    /// The same as [`Self::manifest`], but none if only that flag is missing. It is not worth a restart, and all nodes would
    /// take that at the same time, after an upgrade of qb.
    ///
    /// # Errors
    /// As for [`Self::manifest`].
    pub fn due_manifest(&self, component: &str, text: &str) -> Result<Option<String>, String> {
        self.edit_manifest(component, text, false)?.map_or(Ok(None), |_| self.manifest(component, text))
    }

    fn edit_manifest(
        &self,
        component: &str,
        text: &str,
        ends_watches: bool,
    ) -> Result<Option<String>, String> {
        let flags = self.flags(component);
        edit(text, |pod| {
            restart::remove_interim_label(pod);
            let watches = restart::watches_argument(pod).filter(|_| ends_watches);
            let command = list(pod, COMMAND)?;
            let has = |argument: &Value, flag: &str| {
                argument.as_str().is_some_and(|text| text.split('=').next() == Some(&format!("--{flag}")))
            };
            let is_known =
                |one: &Value| [FILES, inherited::PATH].iter().any(|path| one.to_string().contains(path));
            if self.read_keys > 0 && command.iter().any(|one| has(one, ENCRYPTION_FLAG) && !is_known(one)) {
                return Err(format!(
                    "somebody set --{ENCRYPTION_FLAG} by hand, and qb's keys cannot decrypt those Secrets"
                ));
            }
            command.retain(|argument| !flags.iter().any(|(flag, _)| has(argument, flag)));
            command.extend(watches.into_iter().chain(arguments(&flags)));
            for (path, value) in volume().into_iter().filter(|_| component == COMPONENTS[0]) {
                let all = list(pod, path)?;
                all.retain(|one| one["name"] != VOLUME);
                all.extend(self.audits().then_some(value));
            }
            Ok(())
        })
    }

    /// Whether an API server with this manifest cannot read the cluster's Secrets.
    pub fn locks_out(&self, manifest: &str) -> bool {
        self.write_key > 0 && (!manifest.contains(ENCRYPTION_FLAG) || manifest.contains(inherited::PATH))
    }

    /// The fields of the kubelet's configuration that an option sets; without a value if they are to be absent.
    fn kubelet_fields<'a>(&self, name: &'a str) -> Vec<(&'a str, Option<Value>)> {
        let is_on = self.is_on(name);
        match name {
            CIS => vec![("tlsCipherSuites", is_on.then(|| json!(CIPHERS)))],
            KUBELET_CERTIFICATES => vec![("serverTLSBootstrap", is_on.then_some(Value::Bool(true)))],
            IMAGE_CLEANUP => {
                let (high, low) = if is_on { (85, 80) } else { crate::kubeadm::IMAGES_DELETED };
                vec![
                    ("imageGCHighThresholdPercent", Some(high.into())),
                    ("imageGCLowThresholdPercent", Some(low.into())),
                ]
            }
            other => {
                let value = self
                    .value(name)
                    .map(|value| value.parse::<u32>().map_or_else(|_| json!(value), Value::from));
                Vec::from_iter(other.strip_prefix("kubelet.").map(|path| (path, value)))
            }
        }
    }

    /// The kubelet's configuration with these options; none if it has them.
    ///
    /// # Errors
    /// It is not such a configuration.
    pub fn kubelet(&self, text: &str) -> Result<Option<String>, String> {
        edit(text, |config| {
            for (path, value) in self.managed.iter().flat_map(|name| self.kubelet_fields(name)) {
                let mut fields = config.as_object_mut();
                let field = match path.split_once('.') {
                    Some((group, field)) => {
                        fields = fields
                            .and_then(|all| all.entry(group).or_insert_with(|| json!({})).as_object_mut());
                        field
                    }
                    None => path,
                };
                let fields = fields.ok_or_else(|| format!("{path} cannot be set in it"))?;
                match value {
                    Some(value) => fields.insert(field.to_owned(), value),
                    None => fields.remove(field),
                };
            }
            Ok(())
        })
    }
}

const COMMAND: &str = "/spec/containers/0/command";

fn arguments(flags: &[Flag]) -> impl Iterator<Item = Value> {
    flags.iter().filter_map(|(flag, value)| Some(json!(format!("--{flag}={}", value.as_ref()?))))
}

fn volume() -> [(&'static str, Value); 2] {
    [
        ("/spec/containers/0/volumeMounts", json!({"name": VOLUME, "mountPath": LOGS})),
        ("/spec/volumes", json!({"name": VOLUME, "hostPath": {"path": LOGS, "type": "DirectoryOrCreate"}})),
    ]
}

fn list<'a>(pod: &'a mut Value, path: &str) -> Result<&'a mut Vec<Value>, String> {
    pod.pointer_mut(path).and_then(Value::as_array_mut).ok_or_else(|| format!("it has no list {path}"))
}

/// Who did what, without the objects themselves: those hold Secrets. Probes, leases and events are left out.
fn audit_policy() -> Value {
    let busy = json!([{"group": "coordination.k8s.io"}, {"group": "", "resources": ["events"]}, {"group": "events.k8s.io"}]);
    json!({
        "apiVersion": "audit.k8s.io/v1", "kind": "Policy", "omitStages": ["RequestReceived"],
        "rules": [
            {"level": "None", "nonResourceURLs": ["/healthz*", "/livez*", "/readyz*", "/version"]},
            {"level": "None", "resources": busy},
            {"level": "Metadata"},
        ],
    })
}

/// The cluster's own pods need the host, so their namespace is exempt.
fn admission(level: &str) -> Value {
    json!({
        "apiVersion": "apiserver.config.k8s.io/v1", "kind": "AdmissionConfiguration",
        "plugins": [{"name": "PodSecurity", "configuration": {
            "apiVersion": "pod-security.admission.config.k8s.io/v1", "kind": "PodSecurityConfiguration",
            "defaults": {"enforce": level, "warn": level, "audit": level},
            "exemptions": {"namespaces": ["kube-system"]},
        }}],
    })
}
