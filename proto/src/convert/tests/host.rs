//! Random hosts.

use std::net::IpAddr;

use lictor_registry::{
    command::{Applicant, HostClaim, HostCommand},
    model::{AccessToken, Host, HostId, HostStatus, HostToken, Invitee, Secret, SecretDigest, TokenPurpose},
};

use super::*;

fn host_id() -> impl Strategy<Value = HostId> {
    (text(), any::<u64>()).prop_map(|(name, time)| HostId { name: name.into(), admitted: Time(time) })
}

fn optional_id() -> impl Strategy<Value = Option<Uuid>> {
    prop::option::of(any::<u128>().prop_map(Uuid::from_u128))
}

fn token() -> impl Strategy<Value = AccessToken> {
    let invitee = prop::sample::select(vec![None, Some(Invitee::AnyNewNode), Some(Invitee::Node("a".into()))]);
    (any::<u128>(), invitee).prop_map(|(id, invitee)| AccessToken {
        invitee,
        ..AccessToken::new(Uuid::from_u128(id), Secret::new(id.to_string()))
    })
}

pub fn command() -> BoxedStrategy<Command> {
    let applicant = (text(), optional_id(), any::<Option<IpAddr>>(), any::<Option<[u8; 32]>>()).prop_map(
        |(name, node_id, address, token)| Applicant {
            name: name.into(),
            node_id,
            address,
            token: token.map(SecretDigest),
        },
    );
    let claim = (applicant, optional_id(), token(), prop::option::of(token())).prop_map(
        |(applicant, invitation, agent_token, dns_token)| {
            Box::new(HostClaim { applicant, invitation, agent_token, dns_token })
        },
    );
    prop_oneof![
        claim.prop_map(HostCommand::Admit).boxed(),
        host_id().prop_map(HostCommand::Remove),
        host_id().prop_map(HostCommand::Forget),
        host_id().prop_map(HostCommand::NotePresence),
    ]
    .prop_map(Command::Host)
    .boxed()
}

pub fn record() -> BoxedStrategy<Record> {
    use HostStatus::{Absent, Expected, Joined, Removed, Replaced};
    let status = prop::sample::select(vec![Expected, Joined, Absent(Time(0)), Replaced(Time(1)), Removed(Time(2))]);
    (host_id(), optional_id(), optional_id(), any::<Option<IpAddr>>(), token(), status)
        .prop_map(|(id, node_id, invitation, address, token, status)| {
            let tokens = [TokenPurpose::Agent, TokenPurpose::Dns].map(|purpose| HostToken::new(purpose, &token)).into();
            Record::Host(Arc::new(Host {
                id,
                node_id,
                invitation,
                address,
                tokens,
                status,
                node_address: "192.0.2.1".into(),
            }))
        })
        .boxed()
}
