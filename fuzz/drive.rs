//! Seeded mutations for decoders, on any toolchain. Each crate's tests compile this file in; `fuzz/` feeds the
//! same functions to libFuzzer, which needs unstable compiler options.
//!
//! `QB_FUZZ_RUNS=n` makes n inputs for each decoder. What fails is printed in hex: it belongs into
//! `fuzz/kept/DECODER.hex`, one input a line, which every run tries first.

use std::io::Write as _;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// Inputs of each decoder in a run that is not told otherwise.
const RUNS: u64 = 3_000;
/// No input is longer: what is larger is refused by its length, which a line of its own tests.
const LONGEST: usize = 64 << 10;

/// A decoder: takes any bytes, and panics if something is wrong with it.
pub(crate) struct Target {
    /// Its name, as of its libFuzzer target.
    pub(crate) name: &'static str,
    /// Valid inputs to begin with.
    pub(crate) seeds: fn() -> Vec<Vec<u8>>,
    /// Takes an input; returns whether it is valid.
    pub(crate) take: fn(&[u8]) -> bool,
}

/// xorshift64*
struct Random(u64);

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        self.0 ^= self.0 >> 12;
        self.0 ^= self.0 << 25;
        self.0 ^= self.0 >> 27;
        let number = self.0.wrapping_mul(0x2545_f491_4f6c_dd1d) >> 33;
        usize::try_from(number).unwrap_or_default() % bound.max(1)
    }

    fn range(&mut self, bytes: &[u8]) -> std::ops::Range<usize> {
        let from = self.below(bytes.len() + 1);
        from..from + self.below((bytes.len() - from).min(64) + 1)
    }
}

/// Bytes at which lengths, signs and texts change their meaning.
const EDGES: [u8; 12] = [0, 1, 2, 0x7f, 0x80, 0xff, b'"', b'{', b'[', b'0', b'9', b'\\'];

fn mutate(random: &mut Random, bytes: &mut Vec<u8>, other: &[u8]) {
    let range = random.range(bytes);
    match random.below(8) {
        0 | 1 if !bytes.is_empty() => {
            let at = random.below(bytes.len());
            bytes[at] ^= 1 << random.below(8);
        }
        2 | 3 if !bytes.is_empty() => {
            let at = random.below(bytes.len());
            bytes[at] = EDGES[random.below(EDGES.len())];
        }
        4 => drop(bytes.drain(range)),
        5 => {
            let copy = bytes[range].to_vec();
            let at = random.below(bytes.len() + 1);
            bytes.splice(at..at, copy);
        }
        // The longest length that a varint can say.
        6 => drop(bytes.splice(range, [0xff, 0xff, 0xff, 0xff, 0x0f])),
        _ => {
            let part = other[random.range(other)].to_vec();
            bytes.splice(range, part);
        }
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|b| format!("{b:02x}")).collect()
}

fn unhex(line: &str) -> Vec<u8> {
    let digits: Vec<u32> = line.chars().filter_map(|c| c.to_digit(16)).collect();
    digits.as_chunks().0.iter().map(|[high, low]| (high * 16 + low) as u8).collect()
}

/// Leaves the seeds as files for libFuzzer.
fn write_corpus(folder: &std::path::Path, seeds: &[Vec<u8>]) {
    std::fs::create_dir_all(folder).expect("a folder for the corpus");
    for (number, seed) in seeds.iter().enumerate() {
        std::fs::write(folder.join(number.to_string()), seed).expect("a file of the corpus");
    }
}

/// Tries what was kept, the seeds, and mutations of both.
pub(crate) fn drive(target: &Target) {
    let Target { name, seeds, take } = target;
    let attempt = |input: &[u8]| {
        catch_unwind(AssertUnwindSafe(|| take(input))).unwrap_or_else(|_| {
            panic!("{name} fails on an input; keep it in fuzz/kept/{name}.hex:\n{}", hex(input))
        })
    };
    let kept = std::path::Path::new(env!("CARGO_MANIFEST_DIR"))
        .ancestors()
        .map(|above| above.join("fuzz/kept").join(format!("{name}.hex")))
        .find_map(|path| std::fs::read_to_string(path).ok());
    if let Ok(folder) = std::env::var("QB_FUZZ_CORPUS") {
        return write_corpus(&std::path::Path::new(&folder).join(name), &seeds());
    }
    let mut corpus: Vec<Vec<u8>> = kept.iter().flat_map(|text| text.lines()).map(unhex).collect();
    corpus.iter().for_each(|input| {
        attempt(input);
    });
    for seed in seeds() {
        assert!(attempt(&seed), "{name}: a seed is not valid: {}", hex(&seed));
        corpus.push(seed);
    }
    let asked: Option<u64> = std::env::var("QB_FUZZ_RUNS").ok().and_then(|n| n.parse().ok());
    let mut random =
        Random(name.bytes().fold(0x9e37_79b9, |sum, b| (sum ^ u64::from(b)).wrapping_mul(0x100_0193)) | 1);
    let mut valid = 0u64;
    for _ in 0..asked.unwrap_or(RUNS) {
        let mut input = corpus[random.below(corpus.len())].clone();
        for _ in 0..=random.below(4) {
            let other = random.below(corpus.len());
            mutate(&mut random, &mut input, &corpus[other]);
        }
        input.truncate(LONGEST);
        if attempt(&input) {
            valid += 1;
            // What is still valid leads further in than what is not.
            if corpus.len() < 256 {
                corpus.push(input);
            }
        }
    }
    if let Some(asked) = asked {
        // Past the tests' own capture: whoever asks for a number wants to see what came of it.
        let told = writeln!(std::io::stdout(), "{name}: {asked} inputs, {valid} of them valid");
        told.expect("somebody listens");
    }
}
