//! The main loop of a started node. It handles only events that concern the whole process; tasks serve the clients.

use lictor_base::ticks::next_tick;
use lictor_http::control::Request;
use lictor_sys::signals::{Signal, Signals};
use tokio::sync::mpsc;

use super::{Running, left_out::RETRY_INTERVAL, shutdown::StopReason};
use crate::{changed_files::ChangedFiles, notify::Notifier};

pub(super) struct EventSources<'a> {
    pub signals: &'a mut Signals,
    /// From the HTTP interface.
    pub requests: &'a mut mpsc::Receiver<Request>,
    pub files: &'a mut ChangedFiles,
}

impl Running {
    /// Handles events until the node must stop.
    pub(super) async fn handle_events(&mut self, events: EventSources<'_>, notifier: &Notifier) -> StopReason {
        loop {
            let config = self.configs.current();
            let stop = tokio::select! {
                signal = events.signals.next() => self.handle_signal(signal, notifier).await,
                request = events.requests.recv() => match request {
                    Some(request) => self.handle_request(request, notifier).await,
                    None => Some(StopReason::Failed("no channel is left to control this agent".into())),
                },
                () = events.files.next(&self.configs.flags, &config, &self.dns), if config.values.auto_reload_config => {
                    tracing::info!("a file has changed (auto_reload_config)");
                    drop(self.reload(notifier).await);
                    None
                }
                () = next_tick(RETRY_INTERVAL), if self.may_lack_parts() => {
                    self.retry_left_out().await;
                    None
                }
                failure = self.groups.failed() => Some(StopReason::Failed(failure)),
            };
            if let Some(reason) = stop {
                return reason;
            }
        }
    }

    async fn handle_signal(&mut self, signal: Signal, notifier: &Notifier) -> Option<StopReason> {
        let config = self.configs.current();
        match signal {
            Signal::Hangup => {
                drop(self.reload(notifier).await);
                None
            }
            Signal::Interrupt => Some(StopReason::Requested { leave: !config.skip_leave_on_interrupt, reply: None }),
            Signal::Terminate | Signal::Quit => {
                Some(StopReason::Requested { leave: config.leave_on_terminate, reply: None })
            }
            Signal::Restart => Some(StopReason::Restart),
        }
    }

    async fn handle_request(&mut self, request: Request, notifier: &Notifier) -> Option<StopReason> {
        match request {
            Request::Reload(reply) => {
                let reloaded = self.reload(notifier).await;
                drop(reply.send(reloaded.map(|()| self.reload_warnings())));
                None
            }
            Request::FlushDns(reply) => {
                self.dns.flush();
                drop(reply.send(Ok(Vec::new())));
                None
            }
            Request::Leave(reply) => Some(StopReason::Requested { leave: true, reply: Some(reply) }),
        }
    }
}
