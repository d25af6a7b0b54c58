//! Authorizes and answers the calls to the leader.

use bytes::Bytes;
use lictor_acl::{Credential, Level, Resource};
use lictor_backend::Fetch;
use lictor_registry::model::{AGENTLESS_NODE, timeline::Cause};

use crate::{
    Agentless, Caller, Heartbeat, Receipt,
    protocol::{ANY_CALL, Call, CallError, CreateNode, LeaderCall, Orders, Poll},
    registrations,
};

/// How often a heartbeat is written if other writes of its check come first.
const HEARTBEAT_ATTEMPTS: usize = 4;

impl Agentless {
    pub(crate) async fn execute(&self, fetch: &Fetch) -> Bytes {
        let token = &fetch.token;
        let caller = Caller { token, claimant: fetch.claimant };
        match ANY_CALL.decode_request(&fetch.body) {
            _ if !self.leads() => ANY_CALL.encode_response(&Err(CallError::NotLeader)),
            Ok(Call::Poll(poll)) => Poll::CALL.encode_response(&self.take_poll(poll, token).await),
            Ok(Call::Heartbeat(heartbeat)) => {
                Heartbeat::CALL.encode_response(&self.take_heartbeat(&heartbeat, token).await)
            }
            Ok(Call::CreateNode(CreateNode(service))) => {
                CreateNode::CALL.encode_response(&self.create_node(&service, token).await)
            }
            Ok(Call::List(list)) => self.answer_list(&list, caller).await,
            Err(error) => {
                let refusal = CallError::Refused(format!("The leader cannot decode the call: {error}"));
                ANY_CALL.encode_response(&Err(refusal))
            }
        }
    }

    async fn take_poll(&self, poll: Poll, token: &Credential) -> Result<Option<Orders>, CallError> {
        let reads = &self.node.reads;
        reads.authority.require(token, Resource::Agentless, Level::Write, "").await?;
        if reads.reader.load().node(&poll.node).is_none() {
            return Err(CallError::Refused(format!("The node {:?} is not registered", poll.node.as_str())));
        }
        Ok(self.table()?.poll(poll))
    }

    async fn take_heartbeat(&self, heartbeat: &Heartbeat, token: &Credential) -> Result<Receipt, CallError> {
        let reads = &self.node.reads;
        self.catch_up().await?;
        let caller = reads.authority.identify(token).await?;

        for _ in 0..HEARTBEAT_ATTEMPTS {
            let write = {
                let mut table = self.table()?;
                let state = reads.reader.base();
                let Some(check) = state.node_check(AGENTLESS_NODE, &heartbeat.check) else {
                    return Ok(Receipt::UnknownCheck);
                };
                caller.rights.require(Resource::Service, Level::Write, &check.service_name)?;
                match table.heartbeat(state, heartbeat) {
                    Ok(write) => write,
                    Err(receipt) => return Ok(receipt),
                }
            };
            if let Some(index) = self.write(&write, Cause::Request, token).await? {
                return Ok(Receipt::Written(index));
            }
        }
        Err(CallError::Refused(format!(
            "Other requests keep changing the check {:?}: try again",
            heartbeat.check.as_str()
        )))
    }

    async fn create_node(&self, service: &str, token: &Credential) -> Result<(), CallError> {
        let reads = &self.node.reads;
        reads.authority.require(token, Resource::Service, Level::Write, service).await?;
        self.catch_up().await?;

        let command = registrations::register(None, Vec::new()).by(Cause::Leader);
        self.node.backend.write(command, &reads.authority.own_credential()).await?;
        Ok(())
    }
}
