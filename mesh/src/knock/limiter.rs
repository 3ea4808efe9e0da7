//! How often and how many at once strangers may knock. Pure: time is given in milliseconds.
//!
//! No subnet can use up all places: it may have at most as many as are still free. Four subnets that use all they can
//! leave 32 of 256 places, and a fifth one half of those.

use std::collections::HashMap;
use std::net::IpAddr;

use crate::limits::{KNOCK_BURST, KNOCK_RATE, KNOCK_SOURCES, KNOCKS, KNOCKS_PER_SUBNET};

/// A token is a thousand of these, so that whole numbers suffice.
const TOKEN: u64 = 1_000;

/// Why a knock is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Busy {
    /// The address knocks too often.
    #[error("too many requests to join from this address")]
    Rate,
    /// Its subnet has too many knocks open.
    #[error("too many concurrent requests to join from this subnet")]
    Subnet,
    /// Too many knocks are open in all.
    #[error("too many concurrent requests to join")]
    Full,
}

/// A token bucket per source address, and counts of open knocks.
#[derive(Debug, Default)]
pub(crate) struct KnockLimiter {
    sources: HashMap<IpAddr, Bucket>,
    /// How many of the sources each subnet has.
    known: HashMap<IpAddr, usize>,
    /// Open knocks of each subnet.
    subnets: HashMap<IpAddr, usize>,
    open: usize,
    /// From when on idle sources are looked for again.
    sweep_at: u64,
}

/// Pause between two looks for idle sources, in milliseconds: a flood must not cause one for each knock.
const SWEEP: u64 = 250;

/// Whether a source with `held` places may have another one. The mesh port uses the same rule.
pub(crate) fn fair(held: usize, free: usize) -> bool {
    #[cfg(mutant)]
    if qb_model::mutant::planted("no-fair-share") {
        return true;
    }
    held < free
}

#[derive(Debug)]
struct Bucket {
    level: u64,
    at: u64,
}

impl Bucket {
    fn refill(&mut self, now_ms: u64) {
        let gained = now_ms.saturating_sub(self.at).saturating_mul(KNOCK_RATE * TOKEN) / 1_000;
        self.level = self.level.saturating_add(gained).min(KNOCK_BURST * TOKEN);
        self.at = now_ms;
    }
}

impl KnockLimiter {
    /// Lets a knock in, or says why not. Each one let in must be released.
    pub(crate) fn admit(&mut self, now_ms: u64, source: IpAddr) -> Result<(), Busy> {
        if self.open >= KNOCKS {
            return Err(Busy::Full);
        }
        let held = self.subnets.get(&subnet(source)).copied().unwrap_or_default();
        if held >= KNOCKS_PER_SUBNET || !fair(held, KNOCKS - self.open) {
            return Err(Busy::Subnet);
        }
        self.take_token(now_ms, source)?;
        self.open += 1;
        *self.subnets.entry(subnet(source)).or_default() += 1;
        Ok(())
    }

    /// A knock that was let in is over.
    pub(crate) fn release(&mut self, source: IpAddr) {
        self.open = self.open.saturating_sub(1);
        if let Some(open) = self.subnets.get_mut(&subnet(source)) {
            *open = open.saturating_sub(1);
            if *open == 0 {
                self.subnets.remove(&subnet(source));
            }
        }
    }

    fn take_token(&mut self, now_ms: u64, source: IpAddr) -> Result<(), Busy> {
        if !self.sources.contains_key(&source) {
            if !self.has_room(source) && now_ms >= self.sweep_at {
                self.sweep_at = now_ms + SWEEP;
                self.forget_idle(now_ms);
            }
            if !self.has_room(source) {
                return Err(Busy::Full);
            }
            *self.known.entry(subnet(source)).or_default() += 1;
        }
        let fresh = Bucket { level: KNOCK_BURST * TOKEN, at: now_ms };
        let bucket = self.sources.entry(source).or_insert(fresh);
        bucket.refill(now_ms);
        bucket.level = bucket.level.checked_sub(TOKEN).ok_or(Busy::Rate)?;
        Ok(())
    }

    /// Whether a new source can be remembered.
    fn has_room(&self, source: IpAddr) -> bool {
        let held = self.known.get(&subnet(source)).copied().unwrap_or_default();
        fair(held, KNOCK_SOURCES - self.sources.len())
    }

    /// Drops full buckets: they say no more than none.
    fn forget_idle(&mut self, now_ms: u64) {
        self.sources.retain(|_, bucket| {
            bucket.refill(now_ms);
            bucket.level < KNOCK_BURST * TOKEN
        });
        self.known.clear();
        for source in self.sources.keys() {
            *self.known.entry(subnet(*source)).or_default() += 1;
        }
    }
}

/// The /24 of a v4 address (mapped ones too), the /64 of a v6 address.
pub(crate) fn subnet(source: IpAddr) -> IpAddr {
    match source.to_canonical() {
        IpAddr::V4(ip) => {
            let [a, b, c, _] = ip.octets();
            IpAddr::from([a, b, c, 0])
        }
        IpAddr::V6(ip) => {
            let s = ip.segments();
            IpAddr::from([s[0], s[1], s[2], s[3], 0, 0, 0, 0])
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn v4(c: u8, d: u8) -> IpAddr {
        IpAddr::from([10, 0, c, d])
    }

    #[test]
    fn a_steady_rate_after_the_burst() {
        const STEP: u64 = 1_000 / KNOCK_RATE;
        let mut limiter = KnockLimiter::default();
        for _ in 0..KNOCK_BURST {
            assert_eq!(limiter.admit(0, v4(0, 1)), Ok(()));
            limiter.release(v4(0, 1));
        }
        for (now, want) in [
            (0, Err(Busy::Rate)),
            (STEP - 1, Err(Busy::Rate)),
            (STEP, Ok(())),
            (STEP + 1, Err(Busy::Rate)),
            (2 * STEP, Ok(())),
        ] {
            assert_eq!(limiter.admit(now, v4(0, 1)), want, "at {now}");
        }
        assert_eq!(limiter.admit(2 * STEP, v4(0, 2)), Ok(()), "another address has its own rate");
    }

    #[test]
    fn a_subnet_and_the_whole_are_bounded_at_once() {
        let mut limiter = KnockLimiter::default();
        for d in 0..KNOCKS_PER_SUBNET as u8 {
            assert_eq!(limiter.admit(0, v4(0, d)), Ok(()));
        }
        assert_eq!(limiter.admit(0, v4(0, 200)), Err(Busy::Subnet));
        for n in 0..(KNOCKS - KNOCKS_PER_SUBNET) as u16 {
            let [high, low] = n.to_be_bytes();
            assert_eq!(limiter.admit(0, IpAddr::from([11, high, low, 1])), Ok(()));
        }
        assert_eq!(limiter.admit(0, v4(9, 9)), Err(Busy::Full));
        limiter.release(v4(0, 0));
        assert_eq!(limiter.admit(0, v4(0, 200)), Err(Busy::Subnet), "the last place is for who has none");
        assert_eq!(limiter.admit(0, v4(9, 9)), Ok(()));
    }

    /// Sixty machines behind one address: each knocks again some seconds after it was heard, or soon after it was not.
    #[test]
    fn a_rack_behind_one_address_is_heard_within_a_minute() {
        const FIVE_MINUTES: u64 = 300_000;
        let (mut limiter, rack) = (KnockLimiter::default(), v4(0, 1));
        // When each knocks next, and was heard last.
        let mut machines = [(0, 0); 60];
        let mut open = Vec::new();
        for now in 0..FIVE_MINUTES {
            open.retain(|ends| {
                let goes_on = *ends > now;
                if !goes_on {
                    limiter.release(rack);
                }
                goes_on
            });
            for (next, heard) in machines.iter_mut().filter(|(next, _)| *next == now) {
                if limiter.admit(now, rack).is_ok() {
                    open.push(now + 8_000);
                    (*next, *heard) = (now + 9_100, now);
                } else {
                    *next = now + 1_500;
                }
            }
            let longest = machines.iter().map(|(_, heard)| now - heard).max().unwrap_or_default();
            assert!(longest < 60_000, "one was not heard for a minute");
        }
    }

    /// Whoever has four subnets at hand takes neither all places nor all that is remembered.
    #[test]
    fn four_subnets_leave_room_for_a_fifth() {
        let mut limiter = KnockLimiter::default();
        let mut inside = 0;
        for n in 0..10_000u32 {
            let [_, _, high, low] = n.to_be_bytes();
            // The same /64 for a quarter of them, whatever the rest of the address is.
            let source =
                IpAddr::from([0x2001, 0xdb8, 0, (n % 4) as u16, 1, 2, u16::from(high), u16::from(low)]);
            inside += usize::from(limiter.admit(0, source).is_ok());
        }
        assert!(inside > KNOCKS / 2 && inside < KNOCKS, "{inside} are in");
        assert_eq!(limiter.admit(0, v4(0, 1)), Ok(()));
        assert_eq!(limiter.admit(0, v4(0, 2)), Ok(()));
        // They hang up and come from other addresses of the same subnets, again and again.
        for n in 0..20_000u32 {
            let [_, _, high, low] = n.to_be_bytes();
            let source =
                IpAddr::from([0x2001, 0xdb8, 0, (n % 4) as u16, 3, 4, u16::from(high), u16::from(low)]);
            if limiter.admit(0, source).is_ok() {
                limiter.release(source);
            }
        }
        assert!(limiter.sources.len() < KNOCK_SOURCES);
        assert_eq!(limiter.admit(0, v4(1, 1)), Ok(()));
    }

    #[test]
    fn sources_are_bounded_and_idle_ones_make_room() {
        let mut limiter = KnockLimiter::default();
        for n in 0..KNOCK_SOURCES as u16 {
            let [high, low] = n.to_be_bytes();
            let source = IpAddr::from([12, high, low, 1]);
            assert_eq!(limiter.admit(0, source), Ok(()));
            limiter.release(source);
        }
        assert_eq!(limiter.admit(0, v4(0, 1)), Err(Busy::Full));
        assert_eq!(limiter.admit(1_000, v4(0, 1)), Ok(()));
        assert_eq!(limiter.sources.len(), 1);
    }

    #[test]
    fn v6_is_counted_by_its_64() {
        let parse = |text: &str| text.parse::<IpAddr>().expect("an address");
        assert_eq!(subnet(parse("2001:db8:1:2:3:4:5:6")), parse("2001:db8:1:2::"));
        assert_eq!(subnet(parse("::ffff:10.1.2.3")), parse("10.1.2.0"));
    }
}
