// For the type-checked scripts: the options of requests, and the fields of responses that they read.

type Status = "passing" | "warning" | "critical";
type State = Status | "drained" | "doubted";
/** Numbers by state, as in a response (`Passing`), and by the names of the states (`passing`). */
type StateCounts = Record<string, number>;
type Tally = Partial<Record<State | "down" | "degraded", number>>;
type Texts = Record<string, string> | null;
type FieldEvent = Event & { target: HTMLInputElement };

interface RequestOptions {
  method?: string;
  query?: object;
  body?: unknown;
  signal?: AbortSignal;
  orNothing?: boolean;
  asText?: boolean;
  limitMs?: number;
  /** Replaces the token of the tab. */
  secret?: string;
}

interface WatchOptions {
  query?: object;
  tables?: string[];
  node?: string;
  service?: string;
  pollMs?: number;
  signal: AbortSignal;
  take(body: unknown): unknown;
  fail?(error: Error): void;
}

interface Check {
  CheckID: string;
  Name: string;
  Status: Status;
  Type: string;
  Output: string;
  Notes: string;
  ServiceID: string;
  ServiceName: string;
}

interface Locality {
  Region: string;
  Zone: string;
}

interface Instance {
  Node: { Node: string; Address: string; Locality?: Locality };
  Service: {
    ID: string;
    Service: string;
    Address: string;
    Port: number;
    Ports?: { Name: string; Port: number; Default: boolean }[];
    SocketPath?: string;
    TaggedAddresses?: Record<string, { Address: string; Port: number }>;
    Locality?: Locality;
    Tags: string[];
    Meta: Texts;
    Weights: { Passing: number; Warning: number };
    ModifyIndex: number;
  };
  Checks: Check[];
}

interface CheckCounts {
  CheckStates: StateCounts;
}

interface ServiceSummary extends CheckCounts {
  Name: string;
  InstanceCount: number;
  VacantRoles?: string[];
  InstanceStates: StateCounts;
}

interface KeyRow {
  Key: string;
  /** In Base64. */
  Value: string | null;
  /** In decimal, because it has 64 bits. */
  Flags: string;
  ModifyIndex?: number;
}

interface KeyWrite {
  Key: string;
  Operation: "create" | "update" | "delete";
}

interface SkippedKey {
  Key: string;
  Summary: string;
}

interface Author {
  Cause: string;
  AccessorID: string;
  Description: string;
  Node: string;
  Address: string;
}

interface Drain {
  Service: string;
  Node: string;
  ID: string;
  Reason: string;
  Author: Author;
}

interface Intention {
  SourceName: string;
  DestinationName: string;
  Action?: string;
  Precedence: number;
  Description?: string;
}

interface TimelineEvent {
  key: string;
  Time: string;
  Kind: string;
  Action: string;
  Is: Status | "";
  Summary: string;
  Detail: string;
  Node: string;
  Service: string;
  Author: Author;
}

interface Cost {
  Reads: number;
  Writes: number;
  Bytes: number;
}

interface TopEntry extends Cost {
  Name: string;
  Description: string;
  Node: string;
  Share: number;
}
