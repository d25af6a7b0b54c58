//! A simple fuzzer for machines that have only a stable compiler: mutates corpus entries at random, from a seed, and
//! passes them to a fuzz target. `mutate SUBJECT SECONDS [SEED]`. It has no coverage feedback, so it needs hours for
//! what a real fuzzer finds in minutes, but it runs everywhere.
//!
//! An input that causes a panic is saved as `mutate-SUBJECT.input` in the current directory. Add it to the corpus.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "it is a command")]

use std::{
    env, fs,
    path::Path,
    process::ExitCode,
    sync::Mutex,
    time::{Duration, Instant},
};

use lictor_subjects::ALL;
use rand::{RngExt, SeedableRng, rngs::StdRng};

/// Maximum number of mutations of one input.
const CHANGES: usize = 8;
/// Maximum length of an input, in bytes.
const BYTES: usize = 8192;
/// Bytes with a special meaning in many formats.
const TELLING: [u8; 16] = [0, 1, 0x7f, 0x80, 0xc0, 0xff, b'[', b']', b'{', b'}', b'"', b'(', b'/', b'%', b'\n', b','];

/// The current input. A panic on any thread saves it and ends the process.
static INPUT: Mutex<Vec<u8>> = Mutex::new(Vec::new());

fn main() -> ExitCode {
    let arguments: Vec<String> = env::args().collect();
    let wanted = arguments.get(1).and_then(|wanted| ALL.iter().find(|(name, _)| name == wanted));
    let seconds = arguments.get(2).and_then(|seconds| seconds.parse().ok());
    let (Some((name, subject)), Some(seconds)) = (wanted, seconds) else {
        eprintln!("usage: mutate SUBJECT SECONDS [SEED]; subjects: {}", ALL.map(|(name, _)| name).join(" "));
        return ExitCode::from(2);
    };
    let seed = arguments.get(3).and_then(|seed| seed.parse().ok()).unwrap_or(0);
    let corpus = read(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../corpus").join(name));
    if corpus.is_empty() {
        eprintln!("{name}: the corpus is empty");
        return ExitCode::FAILURE;
    }
    let usual = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        usual(panic);
        let input = INPUT.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        drop(fs::write(format!("mutate-{name}.input"), &*input));
        std::process::exit(1);
    }));
    let began = Instant::now();
    let limit = Duration::from_secs(seconds);
    let mut random = StdRng::seed_from_u64(seed);
    let mut tried = 0_u64;
    while began.elapsed() < limit {
        let input = changed(&corpus, &mut random);
        input.clone_into(&mut INPUT.lock().unwrap_or_else(std::sync::PoisonError::into_inner));
        subject(&input);
        tried += 1;
    }
    println!("{name}: {tried} inputs in {seconds} s, seed {seed}: nothing found");
    ExitCode::SUCCESS
}

fn read(directory: &Path) -> Vec<Vec<u8>> {
    let mut paths: Vec<_> = fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path()).collect();
    paths.sort();
    paths.iter().filter_map(|path| fs::read(path).ok()).filter(|bytes| !bytes.is_empty()).collect()
}

fn changed(corpus: &[Vec<u8>], random: &mut StdRng) -> Vec<u8> {
    let mut input = corpus[random.random_range(0..corpus.len())].clone();
    for _ in 0..random.random_range(1..=CHANGES) {
        if input.is_empty() {
            break;
        }
        let at = random.random_range(0..input.len());
        let end = random.random_range(at..=input.len().min(at + 64));
        match random.random_range(0..7) {
            0 => input[at] ^= 1 << random.random_range(0..8),
            1 => input[at] = TELLING[random.random_range(0..TELLING.len())],
            2 => input.insert(at, TELLING[random.random_range(0..TELLING.len())]),
            3 => drop(input.drain(at..end)),
            4 => {
                let again = input[at..end].repeat(random.random_range(1..20));
                drop(input.splice(at..at, again));
            }
            5 => input.truncate(at),
            _ => {
                let other = &corpus[random.random_range(0..corpus.len())];
                let from = random.random_range(0..other.len());
                drop(input.splice(at..end, other[from..].iter().copied()));
            }
        }
    }
    input.truncate(BYTES);
    input
}
