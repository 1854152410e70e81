// Generated for a release. Never edit it: see ../main.rs.

use std::fmt::Debug;
use std::panic::RefUnwindSafe;
use std::panic::UnwindSafe;
use std::sync::Arc;
use streambus_client::driver::AsyncClient;
use streambus_client::driver::ClientConfig;
use streambus_client::driver::InProcess;
use streambus_client::driver::Tcp;
use streambus_client::driver::Transport;
use streambus_client::error::ClientError;
use streambus_proto::in_process::Caller;
use streambus_proto::in_process::Entry;

fn traits_0(it: InProcess) -> impl Debug + Clone + Send + Sync + Unpin { it }
fn new_1(entry: Arc<dyn Entry>, caller: Caller) -> InProcess { <InProcess>::new(entry, caller) }
fn with_other_nodes_2(it: InProcess, transport: Arc<dyn Transport>) -> InProcess { <InProcess>::with_other_nodes(it, transport) }
fn traits_3(it: InProcess) -> impl Transport { it }
fn Tcp_4() -> Tcp { Tcp }
fn traits_5(it: Tcp) -> impl Transport + Debug + Clone + Copy + Default + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe { it }
fn in_process_6(transport: InProcess, config: ClientConfig) -> impl Future<Output = Result<AsyncClient, ClientError>> + Send { <AsyncClient>::in_process(transport, config) }
