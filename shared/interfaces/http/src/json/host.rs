//! The response of `/v1/agent/host`: memory, processors, system and disk, with the same keys as Consul's.

use std::{io, path::Path};

use lictor_consul_json::number::Number;
use lictor_sys::host::{Cpu, Disk, Memory, System};
use lictor_telemetry::metrics::as_f64;
use serde_json::{Value, json};

/// Creates the response. `collected_ns` is the current time in nanoseconds
/// since 1970. If the disk cannot be read, the response has the error.
pub fn host(
    memory: &Memory,
    cpus: &[Cpu],
    system: &System,
    path: &Path,
    disk: &io::Result<Disk>,
    collected_ns: u64,
) -> Value {
    let (errors, disk) = match disk {
        Ok(disk) => (Value::Null, self::disk(path, *disk)),
        Err(reason) => (json!([format!("disk {}: {reason}", path.display())]), Value::Null),
    };
    json!({
        "Memory": self::memory(memory),
        "CPU": cpus.iter().map(cpu).collect::<Vec<_>>(),
        "Host": {
            "hostname": system.hostname,
            "uptime": system.uptime_s,
            "bootTime": system.booted_s,
            "procs": system.processes,
            "os": std::env::consts::OS,
            "platform": system.distribution,
            "platformFamily": system.family,
            "platformVersion": system.version,
            "kernelVersion": system.kernel,
            "kernelArch": std::env::consts::ARCH,
            "virtualizationSystem": "",
            "virtualizationRole": "",
            "hostId": system.machine_id,
        },
        "Disk": disk,
        "CollectionTime": collected_ns,
        "Errors": errors,
    })
}

fn percent(part: u64, whole: u64) -> Number {
    Number(if whole == 0 { 0.0 } else { as_f64(part) * 100.0 / as_f64(whole) })
}

fn memory(memory: &Memory) -> Value {
    let used = memory.total.saturating_sub(memory.available);
    let line = |name| memory.line(name);
    json!({
        "total": memory.total,
        "available": memory.available,
        "used": used,
        "usedPercent": percent(used, memory.total),
        "free": memory.free,
        "active": line("Active"),
        "inactive": line("Inactive"),
        "wired": 0,
        "laundry": 0,
        "buffers": line("Buffers"),
        "cached": line("Cached"),
        "writeBack": line("Writeback"),
        "dirty": line("Dirty"),
        "writeBackTmp": line("WritebackTmp"),
        "shared": line("Shmem"),
        "slab": line("Slab"),
        "sreclaimable": line("SReclaimable"),
        "sunreclaim": line("SUnreclaim"),
        "pageTables": line("PageTables"),
        "swapCached": line("SwapCached"),
        "commitLimit": line("CommitLimit"),
        "committedAS": line("Committed_AS"),
        "highTotal": line("HighTotal"),
        "highFree": line("HighFree"),
        "lowTotal": line("LowTotal"),
        "lowFree": line("LowFree"),
        "swapTotal": line("SwapTotal"),
        "swapFree": line("SwapFree"),
        "mapped": line("Mapped"),
        "vmallocTotal": line("VmallocTotal"),
        "vmallocUsed": line("VmallocUsed"),
        "vmallocChunk": line("VmallocChunk"),
        "hugePagesTotal": line("HugePages_Total"),
        "hugePagesFree": line("HugePages_Free"),
        "hugePageSize": line("Hugepagesize"),
    })
}

fn cpu(cpu: &Cpu) -> Value {
    json!({
        "cpu": Number(cpu.number("processor")),
        "vendorId": cpu.text("vendor_id"),
        "family": cpu.text("cpu family"),
        "model": cpu.text("model"),
        "stepping": Number(cpu.number("stepping")),
        "physicalId": cpu.text("physical id"),
        "coreId": cpu.text("core id"),
        "cores": Number(cpu.number("cpu cores")),
        "modelName": cpu.text("model name"),
        "mhz": Number(cpu.number("cpu MHz")),
        "cacheSize": Number(cpu.number("cache size")),
        "flags": cpu.text("flags").split_whitespace().collect::<Vec<_>>(),
        "microcode": cpu.text("microcode"),
    })
}

fn disk(path: &Path, disk: Disk) -> Value {
    let inodes_used = disk.inodes_total.saturating_sub(disk.inodes_free);
    json!({
        "path": path,
        "fstype": "",
        "total": disk.total,
        "free": disk.free,
        "used": disk.used,
        "usedPercent": percent(disk.used, disk.used.saturating_add(disk.free)),
        "inodesTotal": disk.inodes_total,
        "inodesUsed": inodes_used,
        "inodesFree": disk.inodes_free,
        "inodesUsedPercent": percent(inodes_used, disk.inodes_total),
    })
}
