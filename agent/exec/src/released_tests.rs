//! Folders that executors of earlier releases left behind, with a cluster in them.

#[path = "../../../tests/releases/samples.rs"]
mod samples;

use qb_drivers::{RelPath, StandIn};
use qb_model::ids::Generation;

use crate::host::dir::Dir;
use crate::host::supervisor::read_record;
use crate::lifecycle::standin::registry::Registry;
use crate::security::seal::SealSecret;
use crate::service::exec::floor::{Floor, node_below};
use crate::service::exec::site::{Binding, SiteSource};

#[test]
fn a_folder_of_every_release_opens_whole() {
    for (version, dir) in samples::of("executor") {
        let root = Dir::open(dir.path()).expect("a folder");
        let sub = |at: &str| root.sub(&at.parse::<RelPath>().expect("a path")).expect("a folder");
        let node = node_below(dir.path()).expect("the floor").expect("it took an order");
        let floor = Floor::open(&root).unwrap_or_else(|e| panic!("of {version}: {e}"));
        // The enrolment file may be gone: the machine stays bound to its site.
        let site = Binding::open(&SiteSource::Enrolled(Vec::new()), &root).get(&root).expect("a site");
        let floor = floor.for_verification(site, node);
        assert_eq!(floor.site, site, "{version}");
        assert!(floor.generation > Generation(0) && floor.trust_head != site.0, "{version}: {floor:?}");
        let key = SealSecret::open_or_make(dir.path()).expect("a key").public();
        assert_eq!(SealSecret::open_or_make(dir.path()).expect("a key").public(), key, "{version}");
        let cluster = sub("clusters/clus100");
        for stand_in in [StandIn::ApiServer, StandIn::NodeService] {
            let unit = read_record(&cluster, stand_in).expect("a record").expect("it is recorded");
            assert_eq!(unit.stand_in, stand_in, "{version}");
        }
        let members = Registry::open(sub("clusters/clus100/data")).expect("a registry").nodes();
        let mut names: Vec<String> = members.iter().map(|member| member.host.to_string()).collect();
        names.sort();
        assert_eq!(names, ["node-1", "node-2"], "{version}");
    }
}
