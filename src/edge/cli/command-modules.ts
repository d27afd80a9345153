// Lists the modules that define the top-level commands. They are imported on demand, so that a command does not wait
// for the code of the others to load.

import type { Command } from 'commander'

type AddCommands = (program: Command) => void

interface CommandModule {
  /** The top-level commands that can run with only this module loaded. */
  readonly names: readonly string[]
  load(): Promise<AddCommands>
}

/** The modules in the order in which the reference lists their commands. */
const COMMAND_MODULES: readonly CommandModule[] = [
  { names: ['serve'], load: async () => (await import('./serve.ts')).addServeCommand },
  { names: ['demo'], load: async () => (await import('./demo/demo.ts')).addDemoCommand },
  { names: ['topic'], load: async () => (await import('./records/topic.ts')).addTopicCommand },
  { names: ['apply', 'export'], load: async () => (await import('./apply/apply.ts')).addApplyCommands },
  { names: ['cluster'], load: async () => (await import('./cluster/cluster.ts')).addClusterCommand },
  { names: ['archive', 'restore'], load: async () => (await import('./cluster/archive.ts')).addArchiveCommands },
  { names: ['backup'], load: async () => (await import('./backup/backup.ts')).addBackupCommand },
  { names: ['produce'], load: async () => (await import('./records/produce.ts')).addProduceCommand },
  { names: ['consume'], load: async () => (await import('./records/consume.ts')).addConsumeCommand },
  { names: ['value'], load: async () => (await import('./records/value.ts')).addValueCommand },
  { names: ['group'], load: async () => (await import('./groups/group.ts')).addGroupCommand },
  { names: ['queue'], load: async () => (await import('./queues/queue.ts')).addQueueCommand },
  { names: ['job'], load: async () => (await import('./queues/job.ts')).addJobCommand },
  { names: ['work'], load: async () => (await import('./queues/work.ts')).addWorkCommand },
  { names: ['explain'], load: async () => (await import('./explain.ts')).addExplainCommand },
  { names: ['schedule'], load: async () => (await import('./schedules/schedule.ts')).addScheduleCommand },
  { names: ['webhook'], load: async () => (await import('./webhook.ts')).addWebhookCommand },
  { names: ['key'], load: async () => (await import('./key.ts')).addKeyCommand },
  { names: ['ticket'], load: async () => (await import('./ticket.ts')).addTicketCommand },
  { names: ['access'], load: async () => (await import('./access.ts')).addAccessCommand },
  { names: ['transaction'], load: async () => (await import('./transactions/transaction.ts')).addTransactionCommand },
  { names: ['dump'], load: async () => (await import('./records/dump.ts')).addDumpCommand },
  { names: ['rejoin'], load: async () => (await import('./cluster/rejoin.ts')).addRejoinCommand },
  { names: ['top'], load: async () => (await import('./operate/top.ts')).addTopCommand },
  { names: ['bench'], load: async () => (await import('./bench/bench.ts')).addBenchCommand },
  { names: ['doctor'], load: async () => (await import('./operate/doctor.ts')).addDoctorCommand },
  { names: ['ready'], load: async () => (await import('./operate/ready.ts')).addReadyCommand },
  { names: ['debug'], load: async () => (await import('./operate/bundle.ts')).addDebugCommand },
  { names: ['profile'], load: async () => (await import('./profile.ts')).addProfileCommand },
  // A completion script lists every command, so `completion` has no entry in `names`.
  { names: ['__complete'], load: async () => (await import('./completion.ts')).addCompletionCommand },
]

/** Imports the module of the command `name`. Imports all modules if none lists that name, as for `naru help`. */
export function loadCommands(name: string): Promise<AddCommands[]> {
  const selected = COMMAND_MODULES.filter(({ names }) => names.includes(name))
  return Promise.all((selected.length > 0 ? selected : COMMAND_MODULES).map((module) => module.load()))
}
