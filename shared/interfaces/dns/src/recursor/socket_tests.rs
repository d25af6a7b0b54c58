//! Recursors that behave oddly, on real sockets.

use std::{net::SocketAddr, pin::pin};

use futures_util::future::join_all;
use hickory_proto::{
    op::{Edns, Message, MessageType, OpCode, Query, ResponseCode},
    rr::{
        Name, RData, Record, RecordType,
        rdata::{A, NS, NULL},
    },
};
use lictor_config::dns::Recursor;
use lictor_test_support::ports::free_address;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream, UdpSocket},
};
use tokio_util::either::Either;

use super::{
    connection::{Connection, QueryError},
    https::HttpsClient,
    shares::MAX_IN_FLIGHT,
    *,
};

const LIMIT: Duration = Duration::from_secs(20);

/// Changes the right response.
type Oddity = fn(&mut Message);

fn query(name: &str) -> ForwardedQuery {
    let mut message = Message::new(7, MessageType::Query, OpCode::Query);
    message.metadata.recursion_desired = true;
    message.add_query(Query::query(Name::from_ascii(name).unwrap(), RecordType::A));
    ForwardedQuery::read(&message.to_vec().unwrap(), &message.metadata, Some(&Edns::new())).unwrap()
}

fn respond(packet: &[u8], oddity: Oddity) -> Vec<u8> {
    let mut message = Message::from_vec(packet).unwrap();
    message.metadata.message_type = MessageType::Response;
    message.answers.push(Record::from_rdata(message.queries[0].name.clone(), 600, RData::A(A::new(192, 0, 2, 1))));
    oddity(&mut message);
    message.to_vec().unwrap()
}

/// A recursor without TCP.
async fn udp_recursor(oddity: Oddity) -> SocketAddr {
    let socket = UdpSocket::bind((free_address(), 0)).await.unwrap();
    let address = socket.local_addr().unwrap();
    tokio::spawn(async move {
        let mut packet = [0; 512];
        while let Ok((length, client)) = socket.recv_from(&mut packet).await {
            socket.send_to(&respond(&packet[..length], oddity), client).await.unwrap();
        }
    });
    address
}

/// A recursor that takes this many connections, and answers the queries of each in order. It never gets past the name `silent`,
/// and needs a fifth of a second for `slow`.
async fn tcp_recursor(connections: usize, oddity: Oddity) -> Recursor {
    async fn serve(mut socket: TcpStream, oddity: Oddity) -> std::io::Result<()> {
        loop {
            let mut packet = vec![0; socket.read_u16().await?.into()];
            socket.read_exact(&mut packet).await?;
            if packet.windows(6).any(|bytes| bytes == b"silent") {
                std::future::pending::<()>().await;
            } else if packet.windows(4).any(|bytes| bytes == b"slow") {
                tokio::time::sleep(Duration::from_millis(200)).await;
            }
            let response = respond(&packet, oddity);
            socket.write_u16(response.len().try_into().unwrap()).await?;
            socket.write_all(&response).await?;
        }
    }

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let recursor = listener.local_addr().unwrap().into();
    tokio::spawn(async move {
        for _ in 0..connections {
            tokio::spawn(serve(listener.accept().await.unwrap().0, oddity));
        }
    });
    recursor
}

/// The number of records that the agent's own lookup gets from these recursors.
async fn records_from(recursors: &[SocketAddr]) -> Option<usize> {
    let recursors = recursors.iter().copied().map(Recursor::from).collect();
    let upstreams = Upstreams::new(&Settings { recursors, recursor_timeout: LIMIT, ..Settings::default() });
    let response = upstreams.ask(&query("a."), Transport::Internal).await?;
    Some(Message::from_vec(&response.reply(&query("a."), 0, 512)).unwrap().answers.len())
}

#[tokio::test]
async fn extended_errors_truncated_responses_and_referrals_are_no_answers() {
    let oddities: [Oddity; 4] = [
        |message| message.metadata.response_code = ResponseCode::BADVERS,
        |message| message.metadata.truncation = true,
        |message| message.answers.clear(),
        |message| {
            message.answers.clear();
            message.metadata.recursion_available = true;
            message.authorities.push(Record::from_rdata(Name::root(), 60, RData::NS(NS(Name::root()))));
        },
    ];
    let sound = udp_recursor(|_| {}).await;
    for (oddity, alone) in oddities.into_iter().zip([None, None, Some(0), None]) {
        let odd = udp_recursor(oddity).await;
        assert_eq!([records_from(&[odd]).await, records_from(&[odd, sound]).await], [alone, Some(1)]);
    }
}

#[tokio::test]
async fn a_recursor_without_edns_is_asked_without_it() {
    let oddities: [Oddity; 2] = [
        |message| {
            if message.edns.take().is_some() {
                message.metadata.response_code = ResponseCode::FormErr;
            }
        },
        |message| {
            if message.edns.is_some() {
                *message = Message::error_msg(message.metadata.id, OpCode::Query, ResponseCode::FormErr);
            }
        },
    ];
    for oddity in oddities {
        assert_eq!(records_from(&[udp_recursor(oddity).await]).await, Some(1));
    }
}

#[tokio::test]
async fn silent_names_hold_back_no_other() {
    let recursor = tcp_recursor(100, |_| {}).await;
    let connection = Connection::default();
    let [silent, sound] = ["silent.", "sound."].map(query);
    tokio::select! {
        biased;
        _ = join_all((0..5).map(|_| connection.ask(&recursor, &silent, LIMIT))) => panic!("no response in time"),
        response = connection.ask(&recursor, &sound, LIMIT) => assert!(response.unwrap().is_conclusive()),
    }
}

#[tokio::test]
async fn slow_names_do_not_queue_behind_each_other() {
    let recursor = tcp_recursor(1000, |_| {}).await;
    let connection = Connection::default();
    let slow = query("slow.");
    // One after the other, they would take 24 seconds.
    let responses = join_all((0..120).map(|_| connection.ask(&recursor, &slow, LIMIT))).await;
    assert_eq!(responses.iter().flatten().count(), 120);
}

#[tokio::test]
async fn a_recursor_that_changes_the_order_gets_a_slow_name_at_most_twice() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let recursor = Recursor::from(listener.local_addr().unwrap());
    let (count, counted) = tokio::sync::watch::channel(0);
    tokio::spawn(async move {
        while let Ok((mut socket, _)) = listener.accept().await {
            let count = count.clone();
            tokio::spawn(async move {
                while let Ok(length) = socket.read_u16().await {
                    let mut packet = vec![0; length.into()];
                    socket.read_exact(&mut packet).await.unwrap();
                    if packet.windows(6).any(|bytes| bytes == b"silent") {
                        count.send_modify(|count| *count += 1);
                        continue;
                    }
                    let response = respond(&packet, |_| {});
                    socket.write_u16(response.len().try_into().unwrap()).await.unwrap();
                    socket.write_all(&response).await.unwrap();
                }
            });
        }
    });

    let connection = Connection::default();
    let [silent, sound] = ["silent.", "sound."].map(query);
    let mut silent = pin!(join_all((0..10).map(|_| connection.ask(&recursor, &silent, LIMIT / 4))));
    tokio::select! {
        biased;
        _ = &mut silent => panic!("no response in time"),
        response = connection.ask(&recursor, &sound, LIMIT) => assert!(response.is_ok()),
    }
    silent.await;
    assert!((10..=20).contains(&*counted.borrow()), "{}", *counted.borrow());
}

#[tokio::test]
async fn the_largest_burst_of_undecodable_records_fits_on_one_connection() {
    let oddity: Oddity =
        |message| message.answers[0].data = RData::Unknown { code: RecordType::CAA, rdata: NULL::with(vec![0, 99]) };
    let query = query("a.");
    assert!(Message::from_vec(&respond(&query.packet(0), oddity)).is_err());

    let recursor = tcp_recursor(1, oddity).await;
    let connection = Connection::default();
    let responses = join_all((0..MAX_IN_FLIGHT).map(|_| connection.ask(&recursor, &query, LIMIT))).await;
    assert_eq!(responses.iter().flatten().count(), MAX_IN_FLIGHT);
}

#[tokio::test]
async fn a_handshake_without_a_response_ends() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let recursor = Recursor { tls_name: Some("dns.test".into()), ..Recursor::from(listener.local_addr().unwrap()) };
    let asked = tokio::spawn(async move { Connection::default().ask(&recursor, &query("a."), 2 * LIMIT).await });
    let (mut socket, _) = listener.accept().await.unwrap();
    socket.read_u8().await.unwrap();

    tokio::time::pause();
    assert!(timeout(LIMIT, asked).await.unwrap().unwrap().is_err());
}

#[tokio::test]
async fn https_outlasts_an_error_status_and_subtracts_the_age() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let socket = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    tokio::spawn(async move {
        let mut server = h2::server::handshake(listener.accept().await.unwrap().0).await.unwrap();
        let mut statuses = [429, 200].into_iter();
        while let Some(Ok((_, mut responder))) = server.accept().await {
            let head = http::Response::builder().status(statuses.next().unwrap()).header("age", 590);
            let head = head.header("content-type", "application/dns-message; charset=binary").body(()).unwrap();
            let body = respond(&query("a.").packet(0), |_| {});
            responder.send_response(head, false).unwrap().send_data(body.into(), true).unwrap();
        }
    });
    let (client, driver) = HttpsClient::new(Either::Left(socket), "dns.test", "/dns-query").await.unwrap();
    tokio::spawn(driver);

    let query = query("a.");
    assert!(matches!(client.ask(&query).await, Err(QueryError::Response(_))));
    let response = client.ask(&query).await.unwrap();
    let ttl = Message::from_vec(&response.reply(&query, 0, 512)).unwrap().answers[0].ttl;
    assert_eq!((ttl, response.lifetime), (10, 10));
}
