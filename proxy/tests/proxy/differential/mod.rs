//! Our HTTP/1 backend client against hyper's, on seeded mutations of the fuzz target's seeds.

mod check;

/// `REMUDA_HTTP1_SEEDS` sets another number.
const SEEDS: u64 = 20_000;
const FRAGMENTS: [&str; 26] = [
    "\r\n",
    "\n",
    "\r",
    " ",
    "\t",
    "\0",
    ";",
    ",",
    ":",
    "0",
    "1",
    "f",
    "+",
    "0000000000000000",
    "0\r\n\r\n",
    "Content-Length: 3\r\n",
    "Content-Length: 0\r\n",
    "Transfer-Encoding: chunked\r\n",
    "Transfer-Encoding: gzip\r\n",
    "Connection: close\r\n",
    "Connection: keep-alive\r\n",
    "Connection: x-a, content-length\r\n",
    "Upgrade: websocket\r\n",
    "X-A: \u{e9}\r\n",
    "HTTP/1.1 100 Continue\r\n\r\n",
    "HTTP/1.0 200 OK\r\n",
];

/// SplitMix64.
struct Random(u64);

impl Random {
    fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ (mixed >> 31)) % end as u64) as usize
    }
}

fn samples() -> Vec<Vec<u8>> {
    let lines = include_str!("../../../../tests/fuzz/seeds/http1_response.hex").lines();
    let decode =
        |hex: &str| (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect();
    lines.map(|line| decode(line.split_once(' ').unwrap().1)).collect()
}

fn mutate(input: &mut Vec<u8>, random: &mut Random) {
    let at = 1 + random.below(input.len());
    let line_start = input[..at].iter().rposition(|byte| *byte == b'\n').map_or(1, |end| end + 1);
    let (fragment, next) = (FRAGMENTS[random.below(FRAGMENTS.len())].as_bytes(), input.len().min(at + 1));
    let (range, bytes) = match random.below(6) {
        0 => (at..at, fragment.to_vec()),
        1 | 2 => (line_start..line_start, fragment.to_vec()),
        3 => (at..next, vec![random.below(256) as u8]),
        4 => (at..next, fragment[..1].to_vec()),
        _ => (at..input.len().min(at + 1 + random.below(3)), Vec::new()),
    };
    input.splice(range, bytes);
}

#[test]
fn both_clients_read_mutated_responses_alike() {
    let seeds = std::env::var("REMUDA_HTTP1_SEEDS").map_or(SEEDS, |count| count.parse().unwrap());
    let (samples, mut valid) = (samples(), 0);
    assert!(samples.iter().all(|sample| check::compare(sample)));
    for seed in 0..seeds {
        let mut random = Random(seed);
        let mut input = samples[random.below(samples.len())].clone();
        input[0] ^= random.below(128) as u8;
        (0..=random.below(3)).for_each(|_| mutate(&mut input, &mut random));
        valid += u64::from(check::compare(&input));
    }
    assert!((seeds / 10..seeds * 9 / 10).contains(&valid), "{valid} of {seeds} are valid");
}

#[test]
fn a_chunked_body_with_two_readings_is_rejected() {
    for (version, body) in [
        ("1.1", "3\r\nabc\r\n\r\n\r\n"),
        ("1.1", "3\r\nabc\r\n;x\r\n\r\n"),
        ("1.1", "3;a\nb\r\nabc\r\n0\r\n\r\n"),
        ("1.1", "3\r\nabc\r\n0\r\n\n"),
        ("1.1", "3\r\nabc\r\n0\r\nA: b\n\r\n"),
        ("1.0", "3\r\nabc\r\n0\r\n\r\n"),
    ] {
        let input = format!("\0HTTP/{version} 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n{body}");
        assert!(!check::compare(input.as_bytes()), "{input:?}");
    }
}
