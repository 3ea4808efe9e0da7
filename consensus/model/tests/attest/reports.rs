//! Site reports: who may sign them, and what they contain.

use qb_model::attest::Link;
use qb_model::dsse::Purpose;
use qb_model::fleet::report::{REPORT_INTERVAL_MS, ReportError, ReportProof, SignedReport, SiteReport};
use qb_model::ids::{Digest, SiteId};
use qb_model::statement::Statement as _;

use super::site::{A, B, D, Votes, X, set, signed_by};
use crate::support::key;
use crate::support::site::Site;

fn proof(votes: &Votes, links: &[Link]) -> ReportProof {
    ReportProof::new(&votes.world.trust, &votes.founding, links)
}

#[test]
fn only_a_voter_reports_for_a_site() {
    let (votes, site) = (Votes::three(), Site::staffed());
    let voters = proof(&votes, &votes.links).verify(votes.site()).unwrap();
    let report = SiteReport::of_state(&site.state, site.now);
    let signed = report.sign(&key(B));
    assert_eq!(signed.verify(&voters), Ok(report.clone()));

    let elsewhere = SiteReport { site: SiteId(Digest([9; 32])), ..report.clone() };
    let forged = [
        report.sign(&key(D)),
        report.sign(&key(X)),
        SignedReport { payload: signed.payload.replace("\"nodes_down\":0", "\"nodes_down\":1"), ..signed },
        elsewhere.sign(&key(A)),
        SiteReport { epoch: 1, ..report }.sign(&key(A)),
    ];
    use ReportError::{NotAVoter, OtherSite, Signature};
    let errors = [NotAVoter, NotAVoter, Signature, OtherSite, OtherSite];
    assert_eq!(forged.map(|one| one.verify(&voters).err()), errors.map(Some));
}

#[test]
fn a_proof_neither_invents_voters_nor_brings_former_ones_back() {
    let votes = Votes::three();
    let current = proof(&votes, &votes.links);
    assert!(current.0.trust.is_empty(), "a change of admins must not change the proof");
    assert!(current.verify(SiteId(Digest([9; 32]))).is_err());

    let takeover = signed_by(Purpose::Voters, &votes.at.link_to(&set(&[X])).to_body(), &[A, X]);
    assert!(proof(&votes, &[votes.links[0].clone(), takeover]).verify(votes.site()).is_err());

    let [current, former] = [current, proof(&votes, &[])].map(|one| one.verify(votes.site()).unwrap());
    assert!(current.may_replace(&former) && current.may_replace(&current) && !former.may_replace(&current));
}

#[test]
fn a_report_is_due_on_a_change_and_rarely_at_rest() {
    let mut site = Site::with_pool(2);
    let seeds = [101, 102, 103];
    let mut after = |ms, seeds: &[u8]| {
        site.now = site.now.plus(ms);
        seeds.iter().for_each(|seed| site.report(*seed, |_| {}));
        let mut report = SiteReport::of_state(&site.state, site.now);
        report.add_nodes(&site.state, &site.board);
        report
    };
    let first = after(1_000, &seeds);
    assert_eq!((first.nodes_down, first.agents.values().sum::<u32>()), (0, first.node_count));
    assert!(!after(60_000, &seeds).is_due_after(&first));
    let one_down = after(60_000, &seeds[1..]);
    assert!(one_down.nodes_down == 1 && one_down.is_due_after(&first));
    assert!(after(REPORT_INTERVAL_MS, &seeds).is_due_after(&first));
}
