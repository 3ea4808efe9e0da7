//! A program that changes sites with `qb-client` and `qb-orders` alone. `qb` only sets the sites up and reads the results.

use std::sync::{Arc, Mutex};

use anyhow::{Context as _, Result, ensure};
use qb_client::door::Door;
use qb_client::fleet::progress::State;
use qb_client::fleet::select::member_report;
use qb_client::follow::cluster::Goal;
use qb_client::{Context, Error, Exit, Observer, Session};
use qb_model::Name;
use qb_model::fleet::selector::Selector;
use qb_orders::request::Attach;
use qb_orders::{Catalogue, Order, Request, Site, Software};

use super::{Fleet, SOON};

static NO_ADDONS: Catalogue = Catalogue::new();
static SOFTWARE: Software<'static> = Software { catalogue: &NO_ADDONS, bundles: &[] };

#[derive(Debug, Default)]
struct Requests(Mutex<Vec<String>>);

impl Observer for Requests {
    fn trace(&self, text: &str) {
        self.0.lock().expect("nothing panics with the lock").push(text.to_owned());
    }
}

fn attach(cluster: &Name, node: &str) -> Request {
    Request::Attach(Attach {
        cluster: cluster.clone(),
        control_plane: vec![node.to_owned()],
        nodes: Vec::new(),
        count: None,
        control_planes: None,
        ignore: Vec::new(),
    })
}

fn label(node: &str, value: &str) -> Request {
    Request::LabelNode { node: node.to_owned(), labels: [("rack".to_owned(), Some(value.to_owned()))].into() }
}

async fn plan(session: &Session, request: &Request) -> Result<Order> {
    let site = Site::verified(&*session.verified().await?)?;
    let [order] = qb_orders::plan(request, &site, SOFTWARE)?.orders.try_into().ok().context("one order")?;
    Ok(order)
}

/// Attaches a node to an empty cluster, while another session tries the same from what it has read before.
async fn attach_and_follow(context: &Context, cluster: &str, node: &str) -> Result<()> {
    let cluster: Name = cluster.parse()?;
    let (mut session, mut late) = (context.session().await?, context.session().await?);
    let request = attach(&cluster, node);
    let outdated = plan(&late, &request).await?;

    let draft = session.prepare(plan(&session, &request).await?).await?;
    let signed = session.sign(draft).await?;
    let accepted = session.send(signed).await?;
    ensure!(accepted.receipt.is_some() || !session.at_relay(), "{accepted:?}");
    let (ready, _) = session.follow_cluster(&accepted, &cluster, &Goal::Serves, |_| {}).await?;
    let members = ready.context("the cluster exists")?.members;
    ensure!(members.len() == 1 && members[0].host.as_str() == node, "{members:?}");

    let draft = late.prepare(outdated).await?;
    let unchecked = late.start_site(draft.intent()).await.err();
    ensure!(matches!(unchecked, Some(Error { exit: Exit::Usage, .. })), "{unchecked:?}");
    let signed = late.sign(draft).await?;
    let refusal = late.send(signed).await.err().context("the site refuses an outdated order")?;
    ensure!((refusal.exit, refusal.code()) == (Exit::Refused, "stale_generation"), "{refusal:?}");
    Ok(())
}

async fn label_everywhere(context: &Context) -> Result<()> {
    let (mut fleet, selector) = (context.fleet().await?, Selector::all());
    let mut sites = Vec::new();
    for site in fleet.targets(&selector).await? {
        let report = member_report(&fleet.log, &site).context("the site has reported")?;
        sites.push((site.id, site.name.clone(), Site::reported(report, &NO_ADDONS)));
    }
    let plan = qb_orders::plan_many(&label("node-1", "a7"), &sites, SOFTWARE)?;
    let order = fleet.prepare_order(selector, plan.common, plan.parts, None).await?;
    let appended = fleet.append_order(&order).await?;
    let ended = fleet.follow_order(&appended).await?;
    let ended = Vec::from_iter(ended.iter().map(|one| (one.site.as_str(), one.state)));
    ensure!(ended == [("lyon", State::Done), ("nice", State::Done)], "{ended:?}");
    Ok(())
}

#[test]
fn a_program_plans_signs_sends_and_follows_without_qb() {
    Fleet::test(108, |fleet| {
        fleet.join("lyon", 2, &[])?;
        fleet.join("nice", 1, &[])?;
        fleet.shell("for name in shop depot; do qb --site lyon cluster create $name -y; done")?;
        let runtime = tokio::runtime::Runtime::new()?;
        let context = Context { wait: Some(SOON * 2), ..Context::open(Some(&fleet.qb.config))? };

        let (direct, relay) =
            (Door::Unix(fleet.site("lyon")?.door()?), Door::Relay(fleet.relay.url().parse()?));
        for (door, cluster, node) in [(direct, "shop", "node-1"), (relay, "depot", "node-2")] {
            let requests = Arc::new(Requests::default());
            let (site, observer) = (Some("lyon".parse()?), requests.clone());
            let context = Context { site, door: Some(door.clone()), observer, ..context.clone() };
            runtime.block_on(attach_and_follow(&context, cluster, node)).with_context(|| door.to_string())?;
            let requests = requests.0.lock().unwrap();
            let is_sent =
                |line: &String| line.starts_with(&format!("{door} POST")) && line.contains("/intents");
            ensure!(requests.iter().any(is_sent), "{requests:?}");
        }

        runtime.block_on(label_everywhere(&context))?;
        fleet.shell("for site in lyon nice; do qb --site $site node show node-1 | grep rack=a7; done")
    });
}
