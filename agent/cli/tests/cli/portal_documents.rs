//! What the portal's forms know of options and add-ons, and the vectors that hold their checks to those of `qb`.

use qb_cli::cmd::cluster::addon::manifest_lines;
use qb_drivers::addon_sets::{CATALOGUE, Choice, Release, Set, Values, bundle_name};
use qb_drivers::options::{self, CIS_NEEDS, OPTIONS};
use qb_model::action::Action;
use qb_model::dsse::SecretKey;
use qb_model::preflight::{CODES, Severity};
use qb_model::settings::Settings;
use qb_model::standing::Schedule;
use qb_model::statement::Observation;
use qb_model::{Digest, Millis, Name, SiteId, fields};
use qb_orders::site::Cluster;
use qb_orders::{Bundle, Site, Software};
use serde_json::{Map, Value, json};

const WEB: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../relay/portal/web");

/// Compares a file with these lists, written with one element a line.
fn is_current(path: &str, lists: &[(&str, Vec<Value>)]) {
    let list = |(name, rows): &(&str, Vec<Value>)| {
        format!("\"{name}\": [\n{}\n]", Vec::from_iter(rows.iter().map(Value::to_string)).join(",\n"))
    };
    let fresh = format!("{{\n{}\n}}\n", Vec::from_iter(lists.iter().map(list)).join(",\n"));
    let file = format!("{WEB}/{path}");
    if std::env::var_os("QB_BLESS").is_some() {
        std::fs::write(&file, &fresh).unwrap();
    }
    let parse = |text: &str| serde_json::from_str::<Value>(text).unwrap();
    assert!(parse(&std::fs::read_to_string(file).unwrap()) == parse(&fresh), "{path} is old: just generate");
}

fn addon((name, text): (&str, &str)) -> Value {
    let (set, file) = (Set::parse(text).unwrap(), toml::from_str::<Value>(text).unwrap());
    let releases =
        set.releases.iter().map(|one| json!({"version": one.version, "kubernetes": one.kubernetes}));
    let options = set.options.iter().enumerate().map(|(at, option)| {
        let mut row = file["option"][at].clone();
        row["takes"] = option.takes().into();
        row
    });
    json!({
        "name": name, "meaning": set.meaning, "hosts": set.hosts, "removal": set.removal, "needs": file["needs"],
        "isPodNetwork": set.pod_network, "isStepwise": file["stepwise"].as_bool().unwrap_or_default(),
        "releases": Vec::from_iter(releases), "options": Vec::from_iter(options),
    })
}

#[test]
fn the_portal_has_the_catalogue_and_all_options() {
    let options = OPTIONS.map(|option| {
        let mut row = json!(option);
        row["takes"] = option.takes().into();
        row
    });
    let schedule = Action::BackupSchedule(Schedule::default());
    let ignorable = CODES.iter().filter(|code| code.may_ignore || code.severity == Severity::Warning);
    let lists = [
        ("ignorable", ignorable.map(|code| json!([code.code, code.title])).collect()),
        ("schedule", Vec::from_iter(fields::values(&schedule).iter().map(|pair| json!(pair)))),
        ("addons", CATALOGUE.map(addon).to_vec()),
        ("options", options.to_vec()),
        ("cisNeeds", CIS_NEEDS.map(|pair| json!(pair)).to_vec()),
    ];
    is_current("src/api/catalogue.json", &lists);
}

/// For every option, the typed texts that it accepts with their normal forms. Those of a cluster have no add-on.
fn accepted_values(typed: &[String]) -> Vec<Value> {
    let accepted = |read: &dyn Fn(&str) -> Option<String>| {
        Map::from_iter(typed.iter().filter_map(|text| Some((text.clone(), Value::from(read(text)?)))))
    };
    let of_cluster =
        |name: &str| json!([null, name, accepted(&|text| options::read(name, Some(text)).ok()?.1)]);
    let mut rows = OPTIONS.map(|row| of_cluster(row.name)).to_vec();
    for (addon, file) in CATALOGUE {
        let set = Set::parse(file).unwrap();
        for option in &set.options {
            rows.push(json!([
                addon,
                option.name,
                accepted(&|text| set.read(&option.name, Some(text)).ok()?.1)
            ]));
        }
    }
    rows
}

/// Whether an add-on with these values fits a cluster with default settings and no options.
fn fits(addon: &str, values: &Values) -> bool {
    let set = Set::parse(CATALOGUE.iter().find(|(name, _)| *name == addon).unwrap().1).unwrap();
    let settings = Settings::of(None).unwrap();
    set.complete(values)
        .is_ok_and(|all| set.check(&all, &settings).is_ok() && set.lacks(&all, &Values::new()).is_none())
}

/// For every add-on and some versions of Kubernetes: the options that are given, and the signed lines or the refusal.
fn addon_orders() -> Vec<Value> {
    let (catalogue, mut bundles, mut rows) = (qb_orders::built_in_catalogue(), Vec::new(), Vec::new());
    for (addon, set) in &catalogue {
        let (digest, name) = (Digest([0; 32]), bundle_name(addon).parse::<Name>().unwrap());
        let bundle = |it: &Release| Bundle { digest, name: name.clone(), version: it.version.clone() };
        bundles.extend(set.releases.iter().map(bundle));
    }
    for (addon, set) in &catalogue {
        let options = Map::from_iter(set.options.iter().filter_map(|option| {
            let values = [option.default.as_deref().unwrap_or_default(), "10.1.0.0/28"];
            // Switches are off, so that they need no option of the cluster.
            let value =
                ["off"].into_iter().chain(values).find(|it| set.read(&option.name, Some(it)).is_ok())?;
            Some((option.name.clone(), value.into()))
        }));
        for kubernetes in ["1.24.0", "1.32.0", "1.36.0"] {
            let cluster =
                Cluster::new(&"kubeadm".parse().unwrap(), &kubernetes.parse().unwrap(), Settings::adopted());
            let site = Site { clusters: [("shop".parse().unwrap(), cluster)].into(), ..Site::default() };
            let request = json!({"set-addon": {"cluster": "shop", "addon": addon, "options": options}});
            let software = Software { catalogue: &catalogue, bundles: &bundles };
            let answer = match qb_orders::plan(&serde_json::from_value(request).unwrap(), &site, software) {
                Ok(plan) => json!(plan.orders[0].action)["cluster.addon.set"]["manifest"].take(),
                Err(error) => error.text.into(),
            };
            rows.push(json!([addon, kubernetes, options, answer]));
        }
    }
    rows
}

/// `relay/portal/web/test/fleet_passkey.test.ts` keeps the file equal to what the fleet's pages show.
#[test]
fn the_commands_on_a_fleets_pages_are_valid_as_they_are() {
    let file = std::fs::read_to_string(format!("{WEB}/test/fleet/commands.txt")).unwrap();
    assert!(file.lines().count() > 10, "{file}");
    for line in file.lines() {
        if let Err(error) = qb_cli::cmd::help::parse(super::remedies::split(line)) {
            assert_eq!(error.kind(), clap::error::ErrorKind::DisplayHelp, "{line}: {error}");
        }
    }
}

#[derive(serde::Deserialize)]
struct Inputs {
    values: Vec<String>,
    options: Vec<(u32, Values)>,
    addons: Vec<(String, Values)>,
    choices: Vec<Choice>,
    manifests: Vec<String>,
}

/// `relay/portal/web/test/cluster_rules.test.ts` must give the same answers.
#[test]
fn the_portals_vectors_have_the_answers_of_qb() {
    let inputs = std::fs::read_to_string(format!("{WEB}/test/cluster/inputs.json")).unwrap();
    let inputs: Inputs = serde_json::from_str(&inputs).unwrap();
    let (site, backups) =
        (SiteId(Digest([1; 32])), [(Millis(2_000), Digest([2; 32])), (Millis(1_000), Digest([3; 32]))]);
    let listed = Observation::backups(&"prod".parse().unwrap(), backups);
    let signature = listed.sign(site, &SecretKey::from_bytes(&[4; 32]));
    let signed = json!({"site": site, "node": listed.signer(site, &signature), "signature": signature});
    let refusal = |text: &String| json!(manifest_lines(text, "file").err().map(|error| error.text));
    let lists = [
        ("values", accepted_values(&inputs.values)),
        (
            "options",
            inputs.options.iter().map(|(minor, all)| json!(options::check(all, *minor).is_ok())).collect(),
        ),
        ("addons", inputs.addons.iter().map(|(addon, values)| json!(fits(addon, values))).collect()),
        ("orders", addon_orders()),
        ("choices", inputs.choices.iter().map(|choice| json!(choice.lines())).collect()),
        ("manifests", inputs.manifests.iter().map(refusal).collect()),
        ("backups", vec![signed]),
    ];
    is_current("test/cluster/answers.json", &lists);
}
