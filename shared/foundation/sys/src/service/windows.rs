//! Runs the process as a service of Windows, under any name that `sc create` has given it.

pub(crate) mod control;

use std::{
    ffi::{OsStr, OsString},
    io,
    process::ExitCode,
    sync::OnceLock,
    time::Duration,
};

use socket2::Socket;
use windows_service::{
    define_windows_service,
    service::{
        ServiceAccess, ServiceControl, ServiceControlAccept, ServiceExitCode, ServiceState, ServiceStatus, ServiceType,
    },
    service_control_handler::{self, ServiceControlHandlerResult, ServiceStatusHandle},
    service_dispatcher,
    service_manager::{ServiceManager, ServiceManagerAccess},
};

use self::control::{RELOAD, STOP};
use super::event_log;
use crate::process::run_main;

/// Windows ignores the name of a service that has its own process.
const NAME: &str = "lictor";
/// How long the manager should wait for a stop.
const STOP_HINT: Duration = Duration::from_mins(1);

pub const QUERY_STATE: Option<super::QueryState> = Some(query_state);

static MAIN: OnceLock<fn() -> ExitCode> = OnceLock::new();
static MANAGER: OnceLock<ServiceStatusHandle> = OnceLock::new();

define_windows_service!(entry_point, serve);

/// A service gets its controls as [signals](crate::signals), and its standard error goes to the event log.
pub fn run(main: fn() -> ExitCode) -> ExitCode {
    MAIN.get_or_init(|| main);
    match service_dispatcher::start(NAME, entry_point) {
        // The manager has the service's exit code.
        Ok(()) => ExitCode::SUCCESS,
        // Another program has started this process.
        Err(_) => run_main(main),
    }
}

fn serve(_arguments: Vec<OsString>) {
    let main = *MAIN.get().expect("`run` has set it");
    MANAGER
        .get_or_init(|| service_control_handler::register(NAME, handle).expect("the manager has started this service"));

    // An agent may wait for its servers for any time, and only a running service can be stopped.
    report(ServiceState::Running, ServiceExitCode::NO_ERROR);
    let has_failed = event_log::with_standard_error(|| run_main(main)) != ExitCode::SUCCESS;
    report(
        ServiceState::Stopped,
        if has_failed { ServiceExitCode::ServiceSpecific(1) } else { ServiceExitCode::NO_ERROR },
    );
}

fn handle(control: ServiceControl) -> ServiceControlHandlerResult {
    match control {
        ServiceControl::Stop | ServiceControl::Shutdown => {
            report(ServiceState::StopPending, ServiceExitCode::NO_ERROR);
            STOP.send();
        }
        ServiceControl::ParamChange => RELOAD.send(),
        ServiceControl::Interrogate => {}
        _ => return ServiceControlHandlerResult::NotImplemented,
    }
    ServiceControlHandlerResult::NoError
}

fn report(state: ServiceState, exit_code: ServiceExitCode) {
    let controls = ServiceControlAccept::STOP | ServiceControlAccept::SHUTDOWN | ServiceControlAccept::PARAM_CHANGE;
    let status = ServiceStatus {
        service_type: ServiceType::OWN_PROCESS,
        current_state: state,
        controls_accepted: if state == ServiceState::Running { controls } else { ServiceControlAccept::empty() },
        exit_code,
        checkpoint: 0,
        wait_hint: if state == ServiceState::StopPending { STOP_HINT } else { Duration::ZERO },
        process_id: None,
    };
    if let Some(manager) = MANAGER.get() {
        // It fails only after the service has stopped.
        let _ = manager.set_service_status(status);
    }
}

fn query_state(name: &str) -> io::Result<&'static str> {
    let query = || {
        let manager = ServiceManager::local_computer(None::<&str>, ServiceManagerAccess::CONNECT)?;
        manager.open_service(name, ServiceAccess::QUERY_STATUS)?.query_status()
    };
    match query().map(|status| status.current_state) {
        Ok(ServiceState::Running) => Ok("active"),
        Ok(ServiceState::StartPending | ServiceState::ContinuePending) => Ok("activating"),
        Ok(ServiceState::StopPending | ServiceState::PausePending) => Ok("deactivating"),
        Ok(ServiceState::Stopped | ServiceState::Paused) => Ok("inactive"),
        Err(windows_service::Error::Winapi(error)) => Err(error),
        Err(error) => Err(io::Error::other(error)),
    }
}

pub fn notify(_address: &OsStr, _message: &str, _sockets: &[&Socket]) -> io::Result<()> {
    Err(io::Error::new(io::ErrorKind::Unsupported, "Windows has no systemd"))
}

pub fn monotonic_time() -> Duration {
    Duration::ZERO
}

pub fn inherited_sockets(_count: usize) -> Vec<Socket> {
    Vec::new()
}
