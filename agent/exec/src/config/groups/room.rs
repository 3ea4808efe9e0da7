//! Whether a node's pods still fit with another configuration of its kubelet. Pure.

use qb_drivers::kube::scheduling::quantity;
use qb_drivers::kube::{Container, Pod, Texts};
use serde_json::Value;

/// The resources that pods request, each with its signal for evictions, its unit in messages, and the size of that.
const RESOURCES: [(&str, &str, &str, f64); 3] = [
    ("cpu", "", "m", 1e-3),
    ("memory", "memory.available", "Mi", 1_048_576.0),
    ("ephemeral-storage", "nodefs.available", "Mi", 1_048_576.0),
];
/// The kubelet's default of `maxPods`.
const MAX_PODS: u64 = 110;

/// Cores, and bytes of memory and of disk.
pub(super) type Requests = [f64; 3];

fn amount(value: &Value) -> f64 {
    quantity(value.as_str().unwrap_or_default())
}

fn amount_of(all: &Texts, name: &str) -> f64 {
    quantity(all.get(name).map_or("", String::as_str))
}

/// What a pod requests. Containers that only run at its start count if they need more than all others.
pub(super) fn requests(Pod { spec, .. }: &Pod) -> Requests {
    RESOURCES.map(|(name, ..)| {
        let of = |container: &Container| amount_of(&container.resources.requests, name);
        let sidecars = spec.init_containers.iter().filter(|container| container.is_sidecar());
        let lasting: f64 = spec.containers.iter().chain(sidecars).map(of).sum();
        spec.init_containers.iter().map(of).fold(lasting, f64::max) + amount_of(&spec.overhead, name)
    })
}

/// The value of an eviction signal below which the kubelet evicts pods. Percentages are of `all`.
fn threshold(config: &Value, signal: &str, all: f64) -> f64 {
    let text = config["evictionHard"][signal].as_str().unwrap_or_default();
    text.strip_suffix('%').map_or_else(|| quantity(text), |percent| all * quantity(percent) / 100.0)
}

/// Checks a raised threshold against what a disk has: `all` and `free` are bytes or inodes, as the signal counts.
///
/// # Errors
/// The kubelet would evict pods at once, or soon.
pub(super) fn check_disk(
    old: &Value,
    new: &Value,
    signal: &str,
    [all, free]: [f64; 2],
) -> Result<(), String> {
    let [was, is] = [old, new].map(|config| threshold(config, signal, all));
    if all > 0.0 && is > was && is > (free * 0.9).min(all / 2.0) {
        let (is, free) = (is / all * 100.0, free / all * 100.0);
        return Err(format!("evictionHard.{signal} is {is:.0} % of a disk of which {free:.0} % is free"));
    }
    Ok(())
}

/// Checks that a kubelet that goes from `old` to `new` ends no pod. `capacity` is that of its Node.
///
/// # Errors
/// What would be too small. Limits that do not shrink pass, so that a node that is full already can be changed.
pub(super) fn check(old: &Value, new: &Value, capacity: &Texts, pods: &[Requests]) -> Result<(), String> {
    let most = |config: &Value| config["maxPods"].as_u64().filter(|most| *most > 0).unwrap_or(MAX_PODS);
    if most(new) < most(old) && most(new) < pods.len() as u64 {
        return Err(format!("it runs {} pods, more than maxPods={}", pods.len(), most(new)));
    }
    for (at, (name, signal, unit, size)) in RESOURCES.into_iter().enumerate() {
        let all = amount_of(capacity, name);
        let threshold = |config: &Value| threshold(config, signal, all);
        if all > 0.0 && threshold(new) > threshold(old) && threshold(new) > all / 2.0 {
            return Err(format!("evictionHard.{signal} is more than half of its {:.0}{unit}", all / size));
        }
        let left = |config: &Value| {
            all - amount(&config["systemReserved"][name])
                - amount(&config["kubeReserved"][name])
                - threshold(config)
        };
        let requested: f64 = pods.iter().filter_map(|pod| pod.get(at)).sum();
        if requested > 0.0 && left(new) < left(old) && left(new) + size / 2.0 < requested {
            let (requested, left) = (requested / size, left(new).max(0.0) / size);
            return Err(format!(
                "its pods request {requested:.0}{unit} of {name}, and {left:.0}{unit} would be left"
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn thresholds_that_a_disk_cannot_meet_are_refused() {
        let (signal, gib) = ("imagefs.available", 1_073_741_824.0);
        let config = |value: &str| json!({"evictionHard": {signal: value}});
        for (old, new, free, passes) in [
            ("15%", "20%", 30.0, true),
            ("15%", "40%", 30.0, false),
            ("15%", "60Gi", 99.0, false),
            ("45%", "40%", 30.0, true),
        ] {
            let checked = check_disk(&config(old), &config(new), signal, [100.0 * gib, free * gib]);
            assert_eq!(checked.is_ok(), passes, "{old} to {new}: {checked:?}");
        }
    }

    #[test]
    fn settings_that_would_end_pods_are_refused() {
        let asks = |cpu: &str| json!({"resources": {"requests": {"cpu": cpu, "memory": "100Mi"}}});
        let pod =
            json!({"spec": {"containers": [asks("10m"), asks("20m")], "initContainers": [asks("50m")]}});
        let pods = vec![requests(&serde_json::from_value(pod).unwrap()); 30];
        let capacity: Texts = serde_json::from_value(json!({"cpu": "2", "memory": "8Gi"})).unwrap();
        for (new, expected) in [
            (json!({"maxPods": 30, "kubeReserved": {"cpu": "500m"}}), None),
            (json!({"maxPods": 29}), Some("it runs 30 pods, more than maxPods=29")),
            (
                json!({"kubeReserved": {"cpu": "300m"}, "systemReserved": {"cpu": "201m"}}),
                Some("its pods request 1500m of cpu, and 1499m would be left"),
            ),
            (
                json!({"systemReserved": {"memory": "1Gi"}, "evictionHard": {"memory.available": "25%"}}),
                Some("its pods request 6000Mi of memory, and 5120Mi would be left"),
            ),
            (
                json!({"evictionHard": {"memory.available": "5Gi"}}),
                Some("evictionHard.memory.available is more than half of its 8192Mi"),
            ),
        ] {
            assert_eq!(check(&json!({}), &new, &capacity, &pods).err().as_deref(), expected);
            assert_eq!(check(&new, &new, &capacity, &pods), Ok(()), "nothing shrinks");
        }
    }
}
