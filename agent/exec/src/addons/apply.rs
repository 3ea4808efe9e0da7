//! Applies an add-on of the catalogue, on one control plane node. No call waits long: it says what it waits for, by an
//! error without a remedy, and the next one goes on.

use std::net::Ipv4Addr;
use std::time::Duration;

use qb_drivers::addon_sets::addresses::{self, Range};
use qb_drivers::addon_sets::{Choice, Rendered, Set, Values, rollout};
use qb_drivers::addons::Addon;
use qb_drivers::bundle::directory_name;
use qb_drivers::kube::{Node, Service};
use qb_model::ids::Name;
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use super::{REBUILD, VerifiedAddon};
use crate::host::cluster_dir::ADDONS;
use crate::host::dir::Dir;
use crate::host::files::rel_path;
use crate::host::jobs::order::Maintained;
use crate::kubernetes::client::{Api, Resource};
use crate::kubernetes::watch::connect_own;
use crate::service::exec::Exec;
use crate::service::progress::StepError;

pub(super) const APPLIED: &str = "applied";
/// The file that exists while the last report says that the bundle or the images are missing.
const HELD_UP: &str = "held-up";
/// How many addresses are asked for at a time: the kernel keeps 1,024 neighbours.
const ASK_AT_ONCE: usize = 256;
/// How long they have to answer. The kernel asks three times, once a second, and then holds a failed entry no more.
const ASK_FOR: Duration = Duration::from_millis(3_500);
/// The port of the discard service.
const DISCARD: u16 = 9;

/// Why the nodes are not ready for a version: they lack its images, or something that it needs.
pub(super) fn obstacle(nodes: &[Node], addon: &VerifiedAddon, choice: &Choice) -> Option<String> {
    let lacking = rollout::without_images(nodes, &addon.name, &choice.bundle);
    match lacking.is_empty() {
        true => rollout::obstacles(nodes, &addon.name),
        false => Some(format!("its images are not on {} yet", lacking[..lacking.len().min(5)].join(", "))),
    }
}

impl VerifiedAddon {
    /// Notes that this call reports something that keeps all objects from being applied.
    pub(super) fn note_held_up(&self, dir: &Dir) -> Result<(), StepError> {
        if self.read(dir, HELD_UP)?.is_some() {
            return Ok(());
        }
        let folder = rel_path(&format!("{ADDONS}/{}", self.name))?;
        dir.make_dirs(&folder).map_err(|e| StepError::disk(&folder, &e))?;
        self.write(dir, HELD_UP, "")
    }

    /// Ends the first call that is no longer held up. A call's result is shown until the next one ends, and applying a large
    /// add-on takes minutes: its pods would run while its images are reported as missing.
    pub(super) fn report_start(&self, dir: &Dir) -> Result<(), StepError> {
        if self.read(dir, HELD_UP)?.is_none() {
            return Ok(());
        }
        let at = self.path(HELD_UP)?;
        dir.remove(&at).map_err(|e| StepError::disk(&at, &e))?;
        Err(StepError::waiting("its objects are being applied".to_owned()))
    }

    fn render(&self, dir: &Dir, choice: &Choice, set: &Set) -> Result<Rendered, StepError> {
        let lacks =
            |what: &dyn std::fmt::Display| StepError::new(format!("its bundle has no {what}"), REBUILD);
        let release = set.release(&choice.version).ok_or_else(|| lacks(&choice.version))?;
        let read = |path: String| {
            self.read(dir, &format!("{}/{path}", directory_name(&choice.bundle)))?.ok_or_else(|| lacks(&path))
        };
        let files = release.paths().map(read).collect::<Result<Vec<_>, _>>()?;
        set.render(release, &files, &choice.values, &self.settings).map_err(|why| self.wrong(why))
    }

    fn wrong(&self, text: String) -> StepError {
        StepError::new(
            text,
            format!(
                "nothing was changed; correct it: qb cluster addon set {} {} NAME=VALUE",
                self.cluster, self.name
            ),
        )
    }

    fn manifest<'a>(&self, objects: impl Iterator<Item = &'a Value>) -> Addon {
        let list = json!({"apiVersion": "v1", "kind": "List", "items": Vec::from_iter(objects)});
        let version =
            self.choice.as_ref().map(|choice| format!("{} {}", choice.bundle, choice.words().join(" ")));
        Addon { name: self.name.clone(), manifest: Some(vec![list.to_string()]), version, delete: Vec::new() }
    }

    /// Checks that neither a node nor anybody else on this node's links has one of the addresses.
    async fn check_free(&self, ranges: &[Range], nodes: &[Node], api: &mut Api) -> Result<(), StepError> {
        if let Some((address, node)) = addresses::of_node(ranges, nodes) {
            return Err(self.wrong(format!("{address} is not free: node {node} has it")));
        }
        let all: Vec<Ipv4Addr> = ranges.iter().flat_map(|range| range.all()).collect();
        for some in all.chunks(ASK_AT_ONCE) {
            let cannot = |e: std::io::Error| {
                StepError::new(
                    format!("cannot check whether its addresses are free: {e}"),
                    "it is tried again",
                )
            };
            for address in some {
                // To send it, the kernel asks the link who has the address. What has no route is on no link of this node.
                let socket = rustix::net::socket(
                    rustix::net::AddressFamily::INET,
                    rustix::net::SocketType::DGRAM,
                    None,
                );
                let socket = std::net::UdpSocket::from(socket.map_err(|e| cannot(e.into()))?);
                let _ = socket.send_to(&[], (*address, DISCARD));
            }
            tokio::time::sleep(ASK_FOR).await;
            let neighbours = tokio::fs::read_to_string("/proc/self/net/arp").await.map_err(cannot)?;
            // Read afterwards: a Service may have got its address meanwhile.
            let services = api.list::<Service>(&Resource::Services.all()).await?;
            if let Some((address, hardware)) = addresses::of_other_machine(ranges, &neighbours, &services) {
                return Err(
                    self.wrong(format!("{address} is not free: the machine {hardware} answers for it"))
                );
            }
        }
        Ok(())
    }
}

/// Fails if the add-on `name` announces an address in a network that this node has left. `left_behind` finds the first such address.
fn check_in_network(
    cluster: &Name,
    name: &Name,
    values: &Values,
    set: &Set,
    left_behind: impl Fn(Vec<Range>) -> Option<Ipv4Addr>,
) -> Result<(), StepError> {
    for (option, value) in values {
        if let Some(address) = left_behind(set.addresses(&[(option.clone(), value.clone())].into())) {
            return Err(StepError::new(
                format!("its address {address} is in a network that the nodes have left"),
                format!("qb cluster addon set {cluster} {name} {option}=NEW"),
            ));
        }
    }
    Ok(())
}

impl Exec {
    /// Takes the next steps. Once an intent is done, its objects are only applied again, and one ready pod of
    /// each workload is enough.
    pub(crate) async fn apply_addon(
        &self,
        addon: &VerifiedAddon,
        stop: &CancellationToken,
    ) -> Result<(), StepError> {
        let dir = self.addon_dir(addon)?;
        let choice = addon
            .choice
            .as_ref()
            .ok_or_else(|| addon.wrong("this add-on is not from the catalogue".to_owned()))?;
        if let Some(version) = &addon.application {
            return self.apply_application((addon, &dir), (choice, version), stop).await;
        }
        let Some(set) = addon.set(&dir, choice)? else {
            addon.note_held_up(&dir)?;
            return Err(StepError::waiting("its bundle is not on the control plane yet".to_owned()));
        };
        let mut objects = addon.render(&dir, choice, &set)?;
        if objects.has_yielding_class() {
            let mut api = connect_own(&self.0, &addon.cluster).await?;
            objects.yield_default(&api.list::<Value>(&Resource::StorageClasses.all()).await?);
        }
        let [begun, done] = ["begun", "done"].map(|word| Some(format!("{word} {}", addon.intent)));
        let (reached, run) = (addon.read(&dir, APPLIED)?, async |item| {
            self.run_maintained(&addon.cluster, vec![item], stop).await
        });
        let all = Maintained::Addon(addon.manifest(objects.all()));
        if reached == done {
            run(all).await?;
            return check_in_network(&addon.cluster, &addon.name, &choice.values, &set, |ranges| {
                self.left_behind(&addon.cluster, ranges.into_iter().flat_map(Range::all))
            });
        }
        let mut api = connect_own(&self.0, &addon.cluster).await?;
        if reached != begun {
            let nodes = api.list::<Node>(&Resource::Nodes.all()).await?;
            if let Some(text) = obstacle(&nodes, addon, choice) {
                addon.note_held_up(&dir)?;
                return Err(StepError::waiting(text));
            }
            addon.report_start(&dir)?;
            let values = set.complete(&choice.values).map_err(|why| addon.wrong(why))?;
            addon.check_free(&set.addresses(&values), &nodes, &mut api).await?;
            run(Maintained::Part(addon.manifest(objects.first.iter()))).await?;
            begun.iter().try_for_each(|text| addon.write(&dir, APPLIED, text))?;
        }
        for (kind, namespace, name) in objects.first.iter().filter_map(rollout::workload) {
            let Some(resource) = Resource::workload(&format!("{}s", kind.to_ascii_lowercase())) else {
                continue;
            };
            match api.get(&resource.within(namespace).named(name)).await? {
                // Somebody has deleted it, or the store was restored: the next call begins again.
                Value::Null => {
                    addon.write(&dir, APPLIED, "")?;
                    return Err(StepError::waiting(format!("{kind} {namespace}/{name} is missing")));
                }
                workload => {
                    rollout::unready(&workload).map_or(Ok(()), |text| Err(StepError::waiting(text)))?;
                }
            }
        }
        run(all).await?;
        done.iter().try_for_each(|text| addon.write(&dir, APPLIED, text))
    }
}

#[cfg(test)]
mod tests {
    use qb_model::ids::Digest;
    use qb_model::settings::Settings;

    use super::*;

    #[test]
    fn a_range_in_the_old_network_names_the_option_to_set() {
        let set = Set::parse(include_str!("../../../../packaging/catalogue/addons/metallb.toml")).unwrap();
        let (cluster, name): (Name, Name) = ("main".parse().unwrap(), "metallb".parse().unwrap());
        let remedy = |range: &str, api: &str| {
            let values = [("addresses", range), ("api-address", api)]
                .map(|(option, value)| (option.to_owned(), value.to_owned()));
            let checked = check_in_network(&cluster, &name, &Values::from(values), &set, |ranges| {
                ranges.into_iter().flat_map(Range::all).find(|address| address.octets()[1] == 77)
            });
            checked.err().map(|error| error.remedy).unwrap_or_default()
        };
        let (old, new) = ("10.77.0.200-10.77.0.209", "10.78.0.200-10.78.0.209");
        assert_eq!(remedy(old, "10.77.0.199"), "qb cluster addon set main metallb addresses=NEW");
        assert_eq!(remedy(new, "10.77.0.199"), "qb cluster addon set main metallb api-address=NEW");
        assert_eq!(remedy(new, "10.78.0.199"), "");
    }

    #[test]
    fn missing_images_are_not_reported_while_objects_are_applied() {
        let temp = tempfile::tempdir().unwrap();
        let dir = Dir::create(temp.path()).unwrap();
        let addon = VerifiedAddon {
            cluster: "c1".parse().unwrap(),
            name: "flux".parse().unwrap(),
            settings: Settings::of(None).unwrap(),
            intent: Digest([1; 32]),
            before_join: false,
            choice: None,
            application: None,
            previous: None,
            imports_previous: false,
            publishers: Vec::new(),
        };
        assert_eq!(addon.report_start(&dir), Ok(()));
        for _ in 0..2 {
            addon.note_held_up(&dir).unwrap();
        }
        assert_eq!(
            addon.report_start(&dir),
            Err(StepError::waiting("its objects are being applied".to_owned()))
        );
        assert_eq!(addon.report_start(&dir), Ok(()));
    }
}
