//! Asks from one thread on a core of its own, and times every answer.

use anyhow::{Context, Result, ensure};
use nix::unistd::Pid;
use remuda_lab::netns;
use std::io::ErrorKind;
use std::net::{Ipv4Addr, UdpSocket};
use std::ops::Range;
use std::time::{Duration, Instant};

use super::cost::{CLIENT_CORE, pin};
use super::{SERVICES, Server, members, name};

/// Questions a second of [`at_rate`], which asks for one second: as many as message ids can tell apart.
pub const RATE: u16 = 50_000;
pub const SECOND: Duration = Duration::from_secs(1);
/// An answer that takes longer is lost.
const PATIENCE: Duration = Duration::from_millis(500);
/// The limit that queries with EDNS announce.
const ANSWER_BYTES_MAX: usize = 1232;

/// Asks again when the answer is there; how long each took, in microseconds.
pub fn one_by_one(server: &Server, services: Range<u32>, count: usize) -> Result<Vec<f64>> {
    let records = members(services.start).count() as u16;
    asking(server, services, |socket, questions| {
        socket.set_read_timeout(Some(PATIENCE))?;
        let mut answer = [0; ANSWER_BYTES_MAX];
        let ask = |question: &Vec<u8>| {
            let begin = Instant::now();
            socket.send(question)?;
            let bytes =
                socket.recv(&mut answer).with_context(|| format!("reading the response from {}", server.name))?;
            let took = begin.elapsed();
            ensure!(
                is_whole(&answer[..bytes], question, records),
                "unexpected response from {}: {:?}",
                server.name,
                &answer[..bytes]
            );
            Ok(took.as_secs_f64() * 1e6)
        };
        questions.iter().cycle().take(count).map(ask).collect()
    })
}

/// Asks [`RATE`] times in a second, whether answers come or not; how long after its time each was answered, in
/// microseconds. A lost one took [`PATIENCE`].
pub fn at_rate(server: &Server) -> Result<Vec<f64>> {
    asking(server, 0..SERVICES, |socket, questions| {
        socket.set_nonblocking(true)?;
        let mut answer = [0; ANSWER_BYTES_MAX];
        let mut took = vec![PATIENCE.as_secs_f64() * 1e6; RATE.into()];
        let (mut asked, mut answered) = (0, 0);
        let due = |id: u16| SECOND * u32::from(id) / u32::from(RATE);
        let begin = Instant::now();
        while answered < RATE && begin.elapsed() < SECOND + PATIENCE {
            if asked < RATE && begin.elapsed() >= due(asked) {
                let question = &mut questions[usize::from(asked) % SERVICES as usize];
                question[..2].copy_from_slice(&asked.to_be_bytes());
                socket.send(question)?;
                asked += 1;
            }
            match socket.recv(&mut answer) {
                Ok(_) => {
                    let id = u16::from_be_bytes([answer[0], answer[1]]);
                    let late = begin.elapsed().saturating_sub(due(id));
                    *took.get_mut(usize::from(id)).context("the response has an unknown id")? =
                        late.as_secs_f64() * 1e6;
                    answered += 1;
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Err(error) => return Err(error).with_context(|| format!("reading the response from {}", server.name)),
            }
        }
        Ok(took)
    })
}

/// From the client's namespace and core, with a question for each of `services`.
fn asking<T: Send>(
    server: &Server,
    services: Range<u32>,
    ask: impl FnOnce(&UdpSocket, &mut [Vec<u8>]) -> Result<T> + Send,
) -> Result<T> {
    netns::inside(&server.client, || {
        pin(Pid::from_raw(0), CLIENT_CORE)?;
        let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?;
        socket.connect(server.address).with_context(|| format!("connecting to {}", server.name))?;
        let mut questions: Vec<Vec<u8>> = services.map(|n| question(&name(n), server.has_option)).collect();
        ask(&socket, &mut questions)
    })?
}

/// Code and value, as dnsperf wants them; the code is for local use (RFC 6891, 9).
pub const OPTION: &str = "65001:00";
/// The same in an OPT record, which takes large answers.
const OPT: [u8; 16] = [0, 0, 41, 4, 208, 0, 0, 0, 0, 0, 5, 253, 233, 0, 1, 0];

/// A recursive query for A records (RFC 1035, 4.1) with id 0.
pub fn question(name: &str, has_option: bool) -> Vec<u8> {
    let mut message = vec![0, 0, 1, 0, 0, 1, 0, 0, 0, 0, 0, has_option.into()];
    for label in name.split('.') {
        message.push(label.len() as u8);
        message.extend(label.bytes());
    }
    message.extend([0, 0, 1, 0, 1]);
    message.extend(if has_option { &OPT[..] } else { &[] });
    message
}

/// NOERROR to this question, with all members.
fn is_whole(answer: &[u8], question: &[u8], records: u16) -> bool {
    let is_answer = answer.get(..2) == question.get(..2) && answer.get(3).is_some_and(|flags| flags & 15 == 0);
    is_answer && answer.get(6..8) == Some(&records.to_be_bytes())
}
