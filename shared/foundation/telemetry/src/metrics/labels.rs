//! The values of counters' labels as types, so that callers need no numbers: `SpanExport::Lost.count()`.

use super::table;

/// Defines an enum for each counter. Its variants have the order of the values in `table`.
macro_rules! labels {
    ($($(#[$doc:meta])* $name:ident of $counter:ident { $($variant:ident),* })*) => {$(
        $(#[$doc])*
        #[derive(Clone, Copy, Debug)]
        pub enum $name {
            $($variant),*
        }

        impl $name {
            /// Counts one event.
            pub fn count(self) {
                self.count_many(1);
            }

            pub fn count_many(self, events: u64) {
                table::$counter.add(self as usize, events);
            }
        }
    )*};
}

labels! {
    /// The interface that has answered without a known leader.
    LeaderlessAnswer of LEADERLESS_ANSWERS { Http, Dns }
    /// The origin of the response to a read of the catalog.
    CatalogResponse of HTTP_READS { Cached, Encoded }
    /// Whether a blocking read was woken by a change of its data.
    WakeUp of WAKE_UPS { Changed, Unchanged }
    /// Whether a collector has accepted a span.
    SpanExport of SPANS { Sent, Lost }
    /// The kind of a certificate of the mesh that a server has signed.
    MeshSignature of MESH_SIGNATURES { Leaf, Intermediate }
    /// The output that has lost a line.
    LogOutput of LOG_LOST { Stdout, File }
    /// Why syslog has not accepted a line.
    SyslogLoss of SYSLOG_LOST { BufferFull, SocketClosed }
    /// The outcome of a request to another datacenter. It is refused if no server there answers, or too many are in progress.
    DatacenterRequest of DATACENTER_REQUESTS { Answered, Failed, Refused }
}
