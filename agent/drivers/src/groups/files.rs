//! What the settings of its groups become in a node's files. Each replaced value is recorded, so that it comes back when
//! no group sets that field any more.

use std::collections::BTreeMap;

use qb_model::action::JOINING_TAINT;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::Settings;
use super::table::{RUNTIME, field_value, flag, place};
use crate::options::Published;
use crate::yaml::{self, Dialect};

/// The program of NVIDIA's container toolkit.
pub const NVIDIA_PROGRAM: &str = "/usr/bin/nvidia-container-runtime";
/// Makes that program containerd's default. The handler has a name of its own, since the option `nvidia-runtime` adds and
/// removes the handler `nvidia`.
const NVIDIA: &str = r#"
[plugins."io.containerd.grpc.v1.cri".containerd]
default_runtime_name = "nvidia-default"

[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.nvidia-default]
runtime_type = "io.containerd.runc.v2"
options = { BinaryName = "/usr/bin/nvidia-container-runtime", SystemdCgroup = true }
"#;
const EVICTIONS: &str = "evictionHard";
const TAINTS_FLAG: &str = "register-with-taints";

/// The files that settings change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Files {
    /// The kubelet's configuration; none before the node has joined.
    pub kubelet: Option<String>,
    /// containerd's configuration.
    pub runtime: String,
}

/// What a node remembers of its groups. It is stored as JSON.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Record {
    /// The settings with which its services started last.
    pub applied: Settings,
    /// The kubelet's settings that groups have taken over, each with the value before; null if there was none.
    pub before: BTreeMap<String, Value>,
    /// Whether a change has begun and not ended. The files may then differ from what the services run with.
    pub is_changing: bool,
    /// Whether the node registers with [`JOINING_TAINT`], and has not applied its settings since.
    pub is_joining: bool,
}

impl Record {
    /// Records the present values of the fields that `wanted` is about to replace.
    ///
    /// # Errors
    /// The kubelet's configuration is not a YAML mapping.
    pub fn take_over(&mut self, wanted: &Settings, now: &Files) -> Result<(), String> {
        let Some(text) = &now.kubelet else { return Ok(()) };
        let config = Value::Object(parse(text)?);
        for (name, value) in wanted.keys().filter_map(|name| Some((name, find(&config, name)?))) {
            self.before.entry(name.clone()).or_insert_with(|| value.clone());
        }
        Ok(())
    }

    /// Ends a change, after which the services run with `applied`.
    pub fn settle(&mut self, applied: Settings) {
        self.before.retain(|name, _| applied.contains_key(name));
        (self.applied, self.is_changing) = (applied, false);
    }

    /// The files with these settings. A field that they no longer name gets the value of the cluster's `options`, or else
    /// the one from before. A file that needs no change keeps its text.
    ///
    /// # Errors
    /// The kubelet's configuration is not a YAML mapping, or has something else where a map belongs.
    pub fn render(&self, wanted: &Settings, now: &Files, options: &Published) -> Result<Files, String> {
        let kubelet = now.kubelet.as_deref().map(|text| self.kubelet(wanted, text, options)).transpose()?;
        Ok(Files { kubelet, runtime: runtime(wanted, &now.runtime) })
    }

    fn kubelet(&self, wanted: &Settings, text: &str, options: &Published) -> Result<String, String> {
        let old = parse(text)?;
        let (mut config, mut returned) = (old.clone(), options.clone());
        for (name, value) in self.before.iter().filter(|(name, _)| !wanted.contains_key(*name)) {
            set(&mut config, name, value.clone())?;
        }
        for (name, value) in wanted {
            set(&mut config, name, field_value(value))?;
        }
        let text = match config == old {
            true => text.to_owned(),
            false => yaml::to_text(&Value::Object(config))?,
        };
        returned.managed.retain(|name| self.before.contains_key(name) && !wanted.contains_key(name));
        Ok(returned.kubelet(&text)?.unwrap_or(text))
    }
}

/// The cluster's options without those that the groups of a node override.
pub fn options_besides(options: &Published, is_overridden: impl Fn(&str) -> bool) -> Published {
    let mut left = options.clone();
    left.options.retain(|name, _| !is_overridden(name));
    left.managed.retain(|name| !is_overridden(name));
    left
}

/// Reads the kubelet's configuration.
///
/// # Errors
/// It is not a YAML mapping.
pub fn parse(text: &str) -> Result<Map<String, Value>, String> {
    match yaml::single(text)? {
        Value::Object(config) => Ok(config),
        Value::Null => Ok(Map::new()),
        _ => Err("it is not a YAML mapping".to_owned()),
    }
}

/// The value of a setting in the kubelet's configuration; none for a setting of the runtime.
fn find<'a>(config: &'a Value, name: &str) -> Option<&'a Value> {
    let (field, key) = place(name)?;
    Some(key.map_or(&config[field], |key| &config[field][key]))
}

/// Sets a value, or removes it if it is null.
fn set(config: &mut Map<String, Value>, name: &str, value: Value) -> Result<(), String> {
    let Some((field, key)) = place(name) else { return Ok(()) };
    let new = match key {
        None => value,
        Some(key) => {
            let mut map = match config.get(field).cloned().unwrap_or_default() {
                Value::Object(map) => map,
                // The kubelet drops all of its default thresholds as soon as one is given.
                Value::Null if field == EVICTIONS && !value.is_null() => parse(
                    "{imagefs.available: 15%, memory.available: 100Mi, nodefs.available: 10%, nodefs.inodesFree: 5%}",
                )?,
                Value::Null => Map::new(),
                _ => return Err(format!("{field} is not a map")),
            };
            map.insert(key.to_owned(), value);
            map.retain(|_, value| !value.is_null());
            if map.is_empty() { Value::Null } else { Value::Object(map) }
        }
    };
    if new.is_null() {
        config.remove(field);
    } else {
        config.insert(field.to_owned(), new);
    }
    Ok(())
}

/// Whether the settings need [`NVIDIA_PROGRAM`].
pub fn uses_nvidia(settings: &Settings) -> bool {
    settings.get(RUNTIME).is_some_and(|runtime| runtime == "nvidia")
}

/// containerd's configuration with the default runtime of these settings.
pub fn runtime(settings: &Settings, text: &str) -> String {
    match (uses_nvidia(settings), text.contains(NVIDIA)) {
        (true, false) => format!("{text}{NVIDIA}"),
        (false, true) => text.replace(NVIDIA, ""),
        _ => text.to_owned(),
    }
}

/// The first argument of a kubelet that overrides one of the settings, with the name of that setting.
pub fn overriding<'a>(settings: &'a Settings, arguments: &'a [String]) -> Option<(&'a str, &'a str)> {
    settings.keys().find_map(|name| {
        let flag = flag(name)?;
        let given = arguments.iter().find(|argument| argument.split('=').next() == Some(flag))?;
        Some((given.as_str(), name.as_str()))
    })
}

/// How the configuration of a running kubelet differs from the settings; none if they agree.
pub fn mismatch(settings: &Settings, running: &Value) -> Option<String> {
    settings.iter().find_map(|(name, value)| match find(running, name)? {
        found if *found == field_value(value) => None,
        Value::Null => Some(format!("{name} unset instead of {value}")),
        found => Some(format!("{name}={} instead of {value}", found.to_string().trim_matches('"'))),
    })
}

/// kubeadm's configuration of `init` or `join`, with a kubelet that registers with [`JOINING_TAINT`]. It is a flag, since
/// kubeadm sets the `taints` of a control plane node only after that has registered.
///
/// # Errors
/// It has no arguments for the kubelet, which qb always writes.
pub fn with_joining_taint(config: &str) -> Result<String, String> {
    let (mut text, mut is_set) = (String::new(), false);
    let taint = format!("{JOINING_TAINT}:NoSchedule");
    for mut document in
        yaml::documents::<Value>(config, Dialect::Kubernetes).map_err(|e| yaml::located(&e))?
    {
        match document.pointer_mut("/nodeRegistration/kubeletExtraArgs") {
            Some(Value::Array(all)) => {
                all.retain(|argument| argument["name"] != TAINTS_FLAG);
                all.push(json!({"name": TAINTS_FLAG, "value": taint}));
                is_set = true;
            }
            Some(Value::Object(all)) => {
                all.insert(TAINTS_FLAG.to_owned(), json!(taint));
                is_set = true;
            }
            _ => {}
        }
        // kubeadm reads YAML 1.1, in which a host called `no` needs its quotes. JSON always has them.
        text.push_str("---\n");
        text.extend(
            document.as_object().into_iter().flatten().map(|(key, value)| format!("{key}: {value}\n")),
        );
    }
    is_set.then_some(text).ok_or_else(|| "it has no arguments for the kubelet".to_owned())
}

/// `kubeadm-flags.env` without that flag: without qb, nobody would lift the taint of a node that registers again.
pub fn without_joining_taint(flags: &str) -> String {
    let flag = format!("--{TAINTS_FLAG}={JOINING_TAINT}:NoSchedule");
    flags.replace(&format!(" {flag}"), "").replace(&flag, "")
}
