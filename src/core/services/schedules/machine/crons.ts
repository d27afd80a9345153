// The state of recurring schedules. Each has a name, a rule, a template record and its next occurrence. One decision
// both stores the record and advances the occurrence, so each occurrence produces exactly one record.

import type { StateMachineDecision } from '../../../foundation/machine/index.ts'
import type { CronCommand, CronReply, ScheduleCommand } from './commands.ts'
import type { CronScheduleRecord, ScheduleRecord } from './records.ts'

export type CronDecision = StateMachineDecision<ScheduleRecord, CronReply, ScheduleCommand>

export class CronScheduleState {
  readonly byName = new Map<string, CronScheduleRecord>()
  /** Names of the schedules that changed since the last call to `takeChanged`. */
  readonly #changed = new Set<string>()

  takeChanged(): readonly string[] {
    const changed = [...this.#changed]
    this.#changed.clear()
    return changed
  }

  decide(command: CronCommand, cronsMax: number): CronDecision {
    const cron = this.byName.get(command.name)
    if (command.kind === 'put-cron') {
      if ((cron ?? null) !== command.before) return replyOnly({ kind: 'cron-changed' })
      if (cron === undefined) {
        if (this.byName.size >= cronsMax) return replyOnly({ kind: 'too-many-crons', cronsMax })
        return { records: [command.cron], reply: { kind: 'cron-put', isNew: true, cron: command.cron } }
      }
      if (serializeDefinition(cron) === serializeDefinition(command.cron)) {
        const { setBy } = command.cron
        // A schedule from before feature level 10 gets its author when it is declared again.
        const same = cron.setBy === undefined && setBy !== undefined ? { ...cron, setBy } : cron
        return { records: same === cron ? [] : [same], reply: { kind: 'cron-put', isNew: false, cron: same } }
      }
      const { lastAt, createdAt, isPaused } = cron
      const put = { ...command.cron, lastAt, createdAt, isPaused, nextAt: isPaused ? null : command.cron.nextAt }
      return { records: [put], reply: { kind: 'cron-put', isNew: false, cron: put } }
    }
    if (cron === undefined) return replyOnly({ kind: 'unknown-cron', name: command.name })
    if (command.kind === 'delete-cron') {
      return { records: [{ kind: 'cron-removed', name: command.name }], reply: { kind: 'cron-deleted' } }
    }
    const { isPaused, nextAt } = command
    if (cron.isPaused === isPaused) return replyOnly({ kind: 'cron-put', isNew: false, cron })
    const changed = { ...cron, isPaused, nextAt }
    return { records: [changed], reply: { kind: 'cron-put', isNew: false, cron: changed } }
  }

  apply(record: CronScheduleRecord | { readonly kind: 'cron-removed'; readonly name: string }): void {
    if (record.kind === 'cron') this.byName.set(record.name, record)
    else this.byName.delete(record.name)
    this.#changed.add(record.name)
  }
}

/** Serializes the client-defined fields of a schedule for comparison. */
function serializeDefinition({ rule, missed, topic, record, skipsFor }: CronScheduleRecord): string {
  const { cron, everyMs, timeZone, from, until } = rule
  return JSON.stringify([cron, everyMs, timeZone, from, until, missed, topic, record, skipsFor])
}

function replyOnly(reply: CronReply): CronDecision {
  return { records: [], reply }
}
