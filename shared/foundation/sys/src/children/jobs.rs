//! Process groups on Windows, as job objects.

use std::{
    io,
    os::windows::io::{AsRawHandle, OwnedHandle},
    ptr::{null, null_mut},
};

use tokio::process::{Child, Command};
use windows_sys::Win32::System::{
    Console::{CTRL_BREAK_EVENT, GenerateConsoleCtrlEvent},
    Diagnostics::ToolHelp::{CreateToolhelp32Snapshot, TH32CS_SNAPTHREAD, THREADENTRY32, Thread32First, Thread32Next},
    JobObjects::{
        AssignProcessToJobObject, CreateJobObjectW, JOBOBJECT_BASIC_ACCOUNTING_INFORMATION as Accounting,
        JobObjectBasicAccountingInformation, QueryInformationJobObject, TerminateJobObject,
    },
    Threading::{CREATE_NEW_PROCESS_GROUP, CREATE_SUSPENDED, OpenThread, ResumeThread, THREAD_SUSPEND_RESUME},
};

use crate::win32::{check, owned, size};

/// What shells report after SIGKILL. A check would take 1 for a warning.
const KILLED: u32 = 137;

/// All descendants are members, also in a terminal.
#[derive(Debug)]
pub struct ProcessGroup {
    job: OwnedHandle,
    /// The address for the console's events, unless the child shares that of this process.
    console_group: Option<u32>,
}

impl ProcessGroup {
    pub fn spawn(command: &mut Command) -> io::Result<(Child, Self)> {
        let (child, job) = spawn_in_job(command, CREATE_NEW_PROCESS_GROUP)?;
        let console_group = child.id();
        Ok((child, Self { job, console_group }))
    }

    pub fn spawn_job(command: &mut Command) -> io::Result<(Child, Self)> {
        Self::spawn(command)
    }

    pub fn spawn_in_terminal(command: &mut Command) -> io::Result<(Child, Self)> {
        let (child, job) = spawn_in_job(command, 0)?;
        Ok((child, Self { job, console_group: None }))
    }

    /// Sends Ctrl-Break. Where that is impossible, it kills the members.
    pub fn stop(&mut self) {
        // SAFETY: the call takes only integers.
        let is_sent =
            self.console_group.is_some_and(|group| unsafe { GenerateConsoleCtrlEvent(CTRL_BREAK_EVENT, group) } != 0);
        if !is_sent {
            self.kill();
        }
    }

    pub fn kill(&self) {
        // SAFETY: the handle is open.
        unsafe { TerminateJobObject(self.job.as_raw_handle(), KILLED) };
    }

    pub fn has_ended(&self, child: &mut Child) -> bool {
        !matches!(child.try_wait(), Ok(None))
    }

    pub fn has_members(&self) -> bool {
        let mut counts = Accounting::default();
        let class = JobObjectBasicAccountingInformation;
        // SAFETY: the pointer has the type that the call writes. After an error, the zeros remain.
        unsafe {
            QueryInformationJobObject(
                self.job.as_raw_handle(),
                class,
                (&raw mut counts).cast(),
                size::<Accounting>(),
                null_mut(),
            )
        };
        counts.ActiveProcesses > 0
    }
}

/// The child is suspended until it is in the job. Otherwise its first descendants could escape.
fn spawn_in_job(command: &mut Command, flags: u32) -> io::Result<(Child, OwnedHandle)> {
    // SAFETY: both arguments are optional, and the handle is new.
    let job = unsafe { owned(CreateJobObjectW(null(), null())) }?;
    let mut child = command.creation_flags(flags | CREATE_SUSPENDED).spawn()?;
    let (process, id) = child.raw_handle().zip(child.id()).expect("a new child has a handle and an ID");

    // SAFETY: both handles are open.
    let assigned = check(unsafe { AssignProcessToJobObject(job.as_raw_handle(), process) });
    if let Err(error) = assigned.and_then(|()| resume(id)) {
        child.start_kill()?;
        return Err(error);
    }
    Ok((child, job))
}

/// The standard library keeps the handle of the first thread to itself, so it is looked up.
fn resume(process: u32) -> io::Result<()> {
    let mut entry = THREADENTRY32 { dwSize: size::<THREADENTRY32>(), ..THREADENTRY32::default() };
    // SAFETY: the entry has its true size, and the handles are new.
    unsafe {
        let threads = owned(CreateToolhelp32Snapshot(TH32CS_SNAPTHREAD, 0))?;
        check(Thread32First(threads.as_raw_handle(), &raw mut entry))?;
        loop {
            if entry.th32OwnerProcessID == process {
                let thread = owned(OpenThread(THREAD_SUSPEND_RESUME, 0, entry.th32ThreadID))?;
                match ResumeThread(thread.as_raw_handle()) {
                    u32::MAX => return Err(io::Error::last_os_error()),
                    // It was not suspended, so another program has added it.
                    0 => {}
                    _ => return Ok(()),
                }
            }
            check(Thread32Next(threads.as_raw_handle(), &raw mut entry))?;
        }
    }
}
