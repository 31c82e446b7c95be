//! One question, every way to ask it: over UDP, there again, over TCP, and in the kernel. The answers are the same bytes,
//! but for the order of addresses, which is drawn.

use std::cell::Cell;
use std::io::{Read, Write};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpStream, UdpSocket};

use domain::base::ParsedName;
use domain::rdata::AllRecordData;
use hickory_proto::op::Message;
use proptest::prelude::*;
use proptest::test_runner::TestRunner;
use remuda_abi::{
    ABI_VERSION,
    addr::{Ip6, ip_be},
    host::Host,
    stage::Stage,
};
use remuda_api::assignment::{Assignment, ServiceDns, ServicePort};
use remuda_ebpf::{host::Frame, model::Model, stages::stage, verdict::Verdict};
use tokio::net::TcpSocket;
use tokio::runtime::Runtime;

use crate::answer::prepared::{Scopes, zone};
use crate::answer::reply::{Reply, Transport, reply};
use crate::fixture::{alias, assignment, link, opt, query};
use crate::server::Server;
use crate::tests::serving_tests::{LIMIT, start};
use crate::view::{Local, View};
use crate::wire::message::{A, AAAA, HEADER_BYTES, HTTPS, SRV, SVCB};
use crate::wire::question::read;

/// Container `shop-Web-1`, where it can ask from on any machine.
const ASKER: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 5);

/// Without IPv6, and with it.
const PREFIXES6: [&str; 2] = ["", "fd52:454d:5544::/96"];

/// `mysql` and `idle` are names for others that this container alone sees, `all` is one that everybody does. `web` speaks HTTPS.
fn fleet(prefix6: &str) -> Assignment {
    let mut fleet = assignment();
    fleet.fleet.as_mut().expect("it has one").overlay_prefix6 = prefix6.into();
    let port = ServicePort { protocol: "tcp".into(), target: 8443, name: "https".into(), ..ServicePort::default() };
    fleet.services[0].ports = vec![port];
    // With IPv6, `all` would otherwise have one random address, and two answers could not be compared.
    for service in &mut fleet.services[..2] {
        service.dns = Some(ServiceDns { order: "shuffle".into(), ..ServiceDns::default() });
    }
    fleet.containers[0].ip = ASKER.to_string();
    fleet.containers[0].links = vec![link("mysql", "blog/db"), link("idle", "shop/web")];
    fleet.services.push(alias(90, "shop/all", &["shop/web", "shop/api"]));
    fleet
}

/// The kernel's maps, as the agent fills them.
fn kernel(fleet: &Assignment, view: &View) -> Model {
    let mut scopes = Scopes::default();
    let asking = scopes.follow(view);
    let names = scopes.prepare(view, &fleet.services, None);
    let prefix6 = view.in_prefix6([10, 42, 0, 0].into()).map_or([0; 4], |ip| match ip {
        IpAddr::V6(ip) => Ip6::new(ip.octets()).words_be(),
        IpAddr::V4(_) => [0; 4],
    });
    let [a, b, c, _] = prefix6;
    Model {
        host: Host { abi_version: ABI_VERSION, prefix6_be: [a, b, c], ..Host::default() },
        askers: asking.askers.iter().map(|(ip, scope)| (ip_be(ip.octets()), *scope)).collect(),
        names: names.into_iter().filter_map(|(key, answer)| Some((key, answer?))).collect(),
        zone: zone(view).expect("a zone"),
        ..Model::default()
    }
}

struct Ways {
    view: View,
    kernel: Model,
    udp: UdpSocket,
    tcp: TcpStream,
    /// All but the second, which are AAAA records.
    answered_by_kernel: [Cell<u32>; 2],
    /// Before what it runs on.
    _server: Server,
    _runtime: Runtime,
}

impl Ways {
    fn open(prefix6: &str) -> Ways {
        let fleet = fleet(prefix6);
        let view = || View::build(&fleet, &Local::default());
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().expect("one");
        let server = runtime.block_on(async { start(Vec::new()) });
        server.publish(view());
        let udp = UdpSocket::bind((ASKER, 0)).expect("loopback is free");
        udp.connect(server.addresses()[0]).expect("connected");
        udp.set_read_timeout(Some(LIMIT)).expect("set");
        let tcp = runtime.block_on(connected(server.addresses()[0]));
        let (view, kernel) = (view(), kernel(&fleet, &view()));
        Ways { view, kernel, udp, tcp, answered_by_kernel: Default::default(), _server: server, _runtime: runtime }
    }

    fn over_udp(&self, packet: &[u8]) -> Vec<u8> {
        let mut buffer = vec![0; 4096];
        self.udp.send(packet).expect("sent");
        let len_bytes = self.udp.recv(&mut buffer).expect("an answer");
        buffer.truncate(len_bytes);
        buffer
    }

    fn over_tcp(&self, packet: &[u8]) -> Vec<u8> {
        let mut stream = &self.tcp;
        stream.write_all(&[&(packet.len() as u16).to_be_bytes(), packet].concat()).expect("sent");
        let mut len_bytes = [0; 2];
        stream.read_exact(&mut len_bytes).expect("a length");
        let mut answer = vec![0; u16::from_be_bytes(len_bytes).into()];
        stream.read_exact(&mut answer).expect("an answer");
        answer
    }

    /// `None`: it leaves this one to the name server.
    fn in_kernel(&self, packet: &[u8]) -> Option<Vec<u8>> {
        const AROUND_BYTES: usize = 14 + 20 + 8;
        let udp_bytes = 8 + packet.len() as u16;
        let [ip_len, udp_len] = [20 + udp_bytes, udp_bytes].map(u16::to_be_bytes);
        let ethernet = [&[2; 12][..], &[8, 0]].concat();
        let ip = [&[0x45, 0], &ip_len[..], &[0, 0, 0x40, 0, 64, 17, 0, 0], &ASKER.octets(), &[169, 254, 169, 250]];
        let udp = [&[0x9c, 0x40, 0, 53], &udp_len[..], &[0, 0]].concat();
        let mut frame = Frame::new(&[ethernet, ip.concat(), udp, packet.to_vec()].concat(), 0);
        let is_answer = matches!(stage(Stage::EndpointDns, &mut frame, &self.kernel), Verdict::Answer);
        is_answer.then(|| frame.bytes()[AROUND_BYTES..].to_vec())
    }

    fn check(&self, packet: &[u8]) -> Result<(), TestCaseError> {
        if let Reply::Drop(_) = reply(&self.view, ASKER.into(), packet, Transport::Udp, 1) {
            prop_assert_eq!(self.in_kernel(packet), None);
            self.udp.send(packet).expect("sent");
            let next = query("silence.invalid", A); // answered by the same thread, behind the one that is not
            prop_assert_eq!(&self.over_udp(&next)[HEADER_BYTES..][..next.len() - HEADER_BYTES], &next[HEADER_BYTES..]);
            return Ok(());
        }
        let said = self.over_udp(packet);
        let hickorys = Message::from_vec(&said).map(|read| {
            [read.answers.len(), read.authorities.len(), read.additionals.len() + usize::from(read.edns.is_some())]
        });
        prop_assert!(hickorys.is_ok(), "hickory cannot read {:?}", said);
        prop_assert_eq!(records_read_by_domain(&said).ok(), hickorys.ok(), "what domain reads of {:?}", said);
        let expected = in_order(said);
        prop_assert_eq!(&in_order(self.over_udp(packet)), &expected, "over UDP again");
        prop_assert_eq!(&in_order(self.over_tcp(packet)), &expected, "over TCP");
        if let Some(said) = self.in_kernel(packet) {
            let has_ipv6 = said[7] > 0 && read(packet).is_ok_and(|query| query.kind == AAAA);
            self.answered_by_kernel[usize::from(has_ipv6)].update(|count| count + 1);
            prop_assert_eq!(&in_order(said), &expected, "in the kernel");
        }
        Ok(())
    }
}

/// From the asker's address, which std cannot say.
async fn connected(to: SocketAddr) -> TcpStream {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.bind(SocketAddr::from((ASKER, 0))).expect("loopback is free");
    let stream = socket.connect(to).await.expect("connected").into_std().expect("a stream");
    stream.set_nonblocking(false).expect("set");
    stream
}

/// How many records each section has for the crate `domain`, which reads the data of each; or what it finds wrong.
fn records_read_by_domain(answer: &[u8]) -> Result<[usize; 3], String> {
    let message = domain::base::Message::from_octets(answer).map_err(|error| error.to_string())?;
    let (questions, answers, authorities, additionals) = message.sections().map_err(|error| error.to_string())?;
    for question in questions {
        question.map_err(|error| error.to_string())?;
    }
    let mut counts = [0; 3];
    for (count, section) in counts.iter_mut().zip([answers, authorities, additionals]) {
        for record in section.into_records::<AllRecordData<_, ParsedName<_>>>() {
            record.map_err(|error| error.to_string())?;
            *count += 1;
        }
    }
    Ok(counts)
}

/// The answer with its addresses sorted, as their order is drawn. In other records they are spread: there it is the bytes.
fn in_order(mut answer: Vec<u8>) -> Vec<u8> {
    const A_BYTES: usize = 16;
    const AAAA_BYTES: usize = 28;
    let count = usize::from(answer[7]);
    let Some(root) = answer[HEADER_BYTES..].iter().position(|byte| *byte == 0).filter(|_| count > 0) else {
        return answer;
    };
    let (question, records) = answer[HEADER_BYTES..].split_at_mut(root + 5);
    match u16::from_be_bytes([question[root + 1], question[root + 2]]) {
        A => records[..count * A_BYTES].as_chunks_mut::<A_BYTES>().0.sort_unstable(),
        AAAA => records[..count * AAAA_BYTES].as_chunks_mut::<AAAA_BYTES>().0.sort_unstable(),
        _ => records.sort_unstable(),
    }
    answer
}

/// Names of every kind, in any spelling; types, headers and OPT records as clients send them, and as they should not.
fn questions() -> impl Strategy<Value = Vec<u8>> {
    let of_service = "(vip\\.|tasks\\.)?([wW][eE][bB]|www|api|idle|all|mysql|vault|nope)(\\.[sS]hop(\\.default\\.remuda\\.internal)?)?";
    let other = prop::sample::select(vec![
        "app.blog",
        "store",
        "shop",
        "shop-web-1",
        "dns.remuda.internal",
        "remuda.internal",
        "localhost",
        "x.invalid",
        "5.0.42.10.in-addr.arpa",
        "42.10.in-addr.arpa",
        "example.org",
        "printer.local",
        "",
    ]);
    let name = prop_oneof![3 => of_service, 1 => other.prop_map(str::to_owned)];
    let kind = prop_oneof![6 => Just(A), 3 => Just(AAAA), 1 => prop::sample::select(vec![2, 5, 6, 12, 15, 16, 33, 65, 252, 255])];
    let of_port = prop::sample::select(vec![
        ("_8443._tcp.web", SRV),
        ("_https._tcp.Web.shop", SRV),
        ("web", HTTPS),
        ("web.shop", SVCB),
        ("_8443._https.web", HTTPS),
    ]);
    let asked = prop_oneof![9 => (name, kind), 1 => of_port.prop_map(|(name, kind)| (name.to_owned(), kind))];
    let edns =
        prop::option::of((any::<u16>(), prop_oneof![9 => Just(0u8), 1 => Just(1)], prop_oneof![Just(0), Just(0x8000)]));
    let odd_byte = prop::option::weighted(0.2, (0..HEADER_BYTES, any::<u8>()));
    (asked, edns, any::<u16>(), odd_byte).prop_map(|((name, kind), edns, id, odd_byte)| {
        let mut packet = query(&name, kind);
        packet[..2].copy_from_slice(&id.to_be_bytes());
        if let Some((payload_bytes, version, flags)) = edns {
            packet[11] = 1;
            packet.extend(opt(payload_bytes, version, flags));
        }
        if let Some((at, byte)) = odd_byte {
            packet[at] = byte;
        }
        packet
    })
}

#[test]
fn every_way_gives_the_same_answer() {
    for prefix6 in PREFIXES6 {
        let ways = Ways::open(prefix6);
        let ran = TestRunner::default().run(&questions(), |packet| ways.check(&packet));
        ran.unwrap_or_else(|failure| panic!("with IPv6 prefix {prefix6:?}: {failure}"));
        let [other, with_ipv6] = ways.answered_by_kernel.each_ref().map(Cell::get);
        assert!(other > 0 && (with_ipv6 > 0) != prefix6.is_empty(), "the kernel answered {other} and {with_ipv6}");
    }
}
