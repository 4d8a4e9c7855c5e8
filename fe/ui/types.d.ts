// The JSON of codis-fe and the dashboard (lib/core/src/api), and what the modules of the page share.

type Severity = "critical" | "warning" | "info";
type Level = Severity | "good";
type Child = Node | string | number | false | null | undefined | Child[];

interface Finding {
  id: string; code: string; severity: Severity; object: string; groups: number[]; since: number;
  summary: string; effect: string; advice: string; command?: string; last_resort?: string; detail?: string;
  includes?: Finding[];
  acknowledged?: { by: string; at: number; note: string };
}

interface Health { state: "up" | "down" | "unknown" | "offline"; error?: string; down_since?: number }

interface Sync { phase: string; attempts: number; seconds_left?: number; shortage?: { resource: string } }

interface Server extends Health {
  addr: string; datacenter: string; replication: string; lag_bytes?: number; memory: number;
  memory_max: number; keys: number; requests: number; reads: boolean; action: string; sync?: Sync;
}

interface Group {
  id: number; slots: number; servers: Server[];
  paused?: { by: string; until: number; note: string };
}

interface ProxyRow extends Health {
  id: number; token: string; addr: string; admin_addr: string; datacenter: string;
  requests: number; clients: number; errors: number; held: number;
}

interface Sentinel extends Health { addr: string; groups: number }

interface SlotRange { begin: number; end: number; group_id: number; state?: string; target_id?: number }

/** A sharded database has no slot. */
interface Database { db: number; slot: number | null; group: number | null; migrating_to: number | null; keys: number | null }

interface MissingProtection { protection: string; summary: string; effect: string; waits_for?: string[] }

interface Status {
  product: string; ok: boolean; time: number; dashboard: string; version: string; coordinator: string;
  write_ack: string; findings: Finding[]; groups: Group[]; proxies: ProxyRow[]; sentinels: Sentinel[];
  quorum: number; slots: SlotRange[]; databases?: Database[];
  drained?: Record<string, { by: string; at: number; note: string }>;
  hosts?: { host: string; zone: string; if_lost: string[] }[]; zones?: { zone: string; if_lost: string[] }[]; spares?: Spare[];
  backups?: Backup[]; missing_protections?: MissingProtection[]; zone_roles?: ZoneRole[]; inventory?: Inventory;
  server_settings?: { all: Record<string, string>; groups: Record<number, Record<string, string>> };
  migration: {
    interval: number; disabled: boolean; progress: { status: string };
    migrated?: number; slots?: { error?: string }[];
    copies?: { keys: number; keys_left: number; keys_per_second: number }[];
  };
}

interface Inventory {
  hosts: { address: string; name: string; roles: string[] }[]; dashboards: string[]; coordinators: string[];
  access?: { proxies: string[]; uses_tls: boolean; sentinels: string[]; master_names: string[] };
  proxies: Record<string, { version?: string; url?: string }>;
}

interface Backup { target: string; oldest_ms: number; newest_ms: number; followed: boolean }
interface Spare { addr: string; zone: string; state: string; group: number; detail: string }

interface ZoneRole {
  zone: string; role: string; masters: number; replicas: number; behind_seconds: number | null; unknown_groups: number[];
}

interface Takeover {
  groups: { group: number; from: string; to: string; missing_since: number | null; may_lack_slots: boolean }[];
  obstacles: string[];
}

interface Summary { product: string; findings: Finding[]; groups: number; requests: number; memory: number; missing_protections?: MissingProtection[] }

interface Point {
  time: number; requests: number; errors: number; p50_us?: number; p99_us?: number; held: number; moving: number;
}

interface SlowLog {
  requests: { id: number; time: number; usecs: number; args: string[]; client: string; backend: string; proxy: string }[];
  missing: string[];
}

interface Failover {
  name: string; epoch: number; start_unix_ms: number; took_ms?: number; first_write_ms?: number;
  from: string; to?: string; cause: string; outcome: string; leader?: string; voters: string[];
  stages: { name: string; ms: number; addr?: string }[];
  candidates: { addr: string; offset: number; refused?: string[] }[];
  loss?: object;
}

interface Entry {
  at: string; kind: string; from: string; for?: string; agent?: string; user?: string; what: string;
  to?: string; order?: string; took_ms: number; outcome: string; cause?: string; records_left_out?: number;
  records?: { record: string; before: any; after: any }[];
}

interface KeyPlace { db: number; key: string; is_truncated: boolean; slot: number; group: number }
interface KeyLoad extends KeyPlace { requests: number; bytes: number }
interface KeyInfo extends KeyPlace { type: string; memory: number | null; elements: number | null; ttl_ms: number | null }
interface HotKeys { by_requests: KeyLoad[]; by_bytes: KeyLoad[]; missing: Record<string, string> }

interface BigKeys {
  started_ms: number; is_running: boolean; scanned: number; total: number;
  by_memory: KeyInfo[]; by_elements: KeyInfo[]; incomplete: Record<number, string>;
}

interface ClientRanking {
  rows: {
    label: string; connections: number; requests: number; bytes: number; proxy?: string;
    client?: { id: number; name: string; user: string; cmd: string; age: number };
  }[];
  connections: number; missing: Record<string, string>;
}

interface MonitorReport {
  cursors: Record<string, number>; gaps: string[]; missing: Record<string, string>;
  requests: { time_us: number; db: number; addr: string; name: string; args: string[] }[];
}

/** The extras that only operators may read. */
type Query = "hot" | "hottest" | "big" | "found" | "clients" | "requests" | "sharding";

interface RiskyRequests { risk: "fails" | "script"; db: number; command: string; client: string; count: number }
interface ShardingCheck { is_clean: boolean; requests: RiskyRequests[]; watched: Record<string, number>; missing: Record<string, string> }
interface MemoryForecast { group: number; limit: number; used: number; expected: number }

interface Session { user: string; role: "viewer" | "operator"; can_log_out: boolean }

/** The address of a view: `#product/section/entity?query`. */
interface Route { product: string; section: string; entity: string; query: Record<string, string> }

/** What is read besides the status. A string is the error that reading it returned. */
interface Extras {
  series?: Point[] | string;
  failovers?: Failover[] | string;
  acts?: Entry[] | string;
  steps?: Entry[] | string;
  slowlog?: SlowLog | string;
  allowed?: Record<string, string> | string;
  hot?: HotKeys | string;
  hottest?: HotKeys | string;
  big?: BigKeys | string;
  found?: KeyInfo[] | string;
  clients?: ClientRanking | string;
  requests?: MonitorReport | string;
  sharding?: ShardingCheck | string;
}

/** The input of a view. */
interface View extends Route, Extras {
  status: Status;
  isOperator?: boolean;
  /** Returns a button that opens the dialog of an action; nothing for a viewer. */
  action: (action: Action, label?: string) => Child;
  /** Changes the address without adding to the browser's history. */
  replace: (change: Partial<Route>) => void;
}

type Values = Record<string, any>;

interface Field {
  name: string; label: string; kind?: "text" | "number" | "checkbox"; value?: string | number | boolean;
  min?: number; max?: number; optional?: boolean;
  /** Values and their labels. */
  choices?: [string | number, string][];
}

/** One call of the dashboard's API: the path before the secret, the parameters, and the query. */
interface Call { route: string; parameters?: (string | number)[]; query?: Record<string, string> }

interface Action {
  /** The heading of the dialog, and the label of its button. */
  title: string;
  fields?: Field[];
  danger?: (values: Values) => boolean;
  /** Each call, with the words of the same command of codis-admin. */
  steps: (values: Values) => (Call & { command: (string | number | false)[] })[];
  effect: (values: Values, status: Status) => string[];
  /** The new owner of each slot that would move, or the call that returns that. */
  moves?: (values: Values, status: Status) => Record<number, number>;
  plan?: (values: Values) => Call;
  /** Reads further lines of the preview. */
  details?: () => Promise<string[]>;
}
