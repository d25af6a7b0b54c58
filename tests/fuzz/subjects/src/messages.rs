//! Messages between servers and sidecars: commands, changes, records, watch streams and Raft messages. A decoded
//! message can be applied, and is unchanged after encoding and decoding. The first byte selects the kind.

use lictor_base::time::Time;
use lictor_proto::{
    decode_change, decode_command, decode_record, encode_change, encode_command, encode_record, internal::WatchEvent,
};
use lictor_registry::{
    model::Index,
    state::{Loader, StateWithKeys},
    view,
};
use lictor_sidecar::stream_decoder::StreamDecoder;
use prost::Message;

/// Maximum number of messages in one stream.
const MAX_EVENTS: usize = 16;

/// Decodes a message and processes it like a node.
pub fn run(data: &[u8]) {
    let Some((choice, bytes)) = data.split_first() else { return };
    match choice % 5 {
        0 => {
            if let Ok(command) = decode_command(bytes) {
                let again = decode_command(&encode_command(&command)).expect("our own commands can be read");
                assert_eq!(again, command, "it changed on its way");
                StateWithKeys::default().apply(Index(1), Time(1), &command);
            }
        }
        1 => {
            if let Ok(change) = decode_change(bytes) {
                assert_eq!(decode_change(&encode_change(&change)).as_ref(), Ok(&change), "it changed on its way");
                StateWithKeys::default().absorb(&change);
            }
        }
        2 => {
            if let Ok(record) = decode_record(bytes) {
                assert_eq!(decode_record(&encode_record(&record)).as_ref(), Ok(&record), "it changed on its way");
                let mut loader = Loader::default();
                loader.push(record);
                drop(loader.finish(Index(7)));
            }
        }
        3 => stream(bytes),
        _ => drop(bytes.split_first().map(|(kind, message)| lictor_server::raft::is_readable(*kind, message))),
    }
}

/// Processes a stream of messages, each with a length prefix of two bytes.
fn stream(mut bytes: &[u8]) {
    let mut absorber = StreamDecoder::new(view::new().0);
    for _ in 0..MAX_EVENTS {
        let Some((length, rest)) = bytes.split_first_chunk() else { return };
        let (message, rest) = rest.split_at(usize::from(u16::from_be_bytes(*length)).min(rest.len()));
        let before = absorber.index();
        if let Ok(event) = WatchEvent::decode(message) {
            let taken = absorber.apply(event);
            assert!(absorber.index() >= before, "the view went back: {taken:?}");
        }
        bytes = rest;
    }
}
