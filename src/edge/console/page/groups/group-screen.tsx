// The screen for one consumer group: its lag and likely causes, its members and their assignments, and actions to reset
// offsets or delete it.

import { useState } from 'preact/hooks'
import type {
  Group,
  GroupList,
  GroupMember,
  GroupPartition,
  TopicPartitions,
} from '../../../../../openapi/client/types.gen.ts'
import { mayOnCluster, mayOnGroup } from '../api/access.ts'
import { path, withQuery } from '../api/address.ts'
import { useAnswer } from '../api/answer.ts'
import { send } from '../api/ask.ts'
import { curlOf } from '../api/curl.ts'
import { Chart } from '../charts/chart.tsx'
import { linesOf, useStats } from '../charts/series.ts'
import { Confirm } from '../parts/confirm.tsx'
import { Figure } from '../parts/figure.tsx'
import { count, counted, span } from '../parts/format.ts'
import { Loading, Refusal } from '../parts/notice.tsx'
import { type Column, Table } from '../parts/table.tsx'
import { Ago } from '../parts/time.tsx'
import { go, linkTo } from '../place.ts'
import { GroupState } from './group-state.tsx'
import { lagOf, reasonsOf } from './reasons.ts'
import { ResetDialog } from './reset-dialog.tsx'

const EVERY_MS = 2_000

export function GroupScreen({ group }: { group: string }) {
  const { answer, problem, reload } = useAnswer<Group>(path`v1/groups/${group}`, EVERY_MS)
  const [opened, setOpened] = useState<'reset' | 'delete' | null>(null)
  return (
    <section class="screen">
      <header class="head">
        <h1>
          <a href={linkTo(['groups'])}>Groups</a> {group}
        </h1>
        {answer !== null && mayOnGroup('alter', group) && (
          <button type="button" onClick={() => setOpened('reset')}>
            Reset offsets…
          </button>
        )}
        {answer !== null && mayOnGroup('delete', group) && (
          <button type="button" onClick={() => setOpened('delete')}>
            Delete…
          </button>
        )}
      </header>
      <Refusal error={problem} onRetry={reload} />
      {answer === null ? problem === null && <Loading /> : <Standing group={answer} />}
      {answer !== null && opened === 'reset' && (
        <ResetDialog group={answer} onClose={() => setOpened(null)} onDone={reload} />
      )}
      {answer !== null && opened === 'delete' && <DeleteGroup group={answer} onClose={() => setOpened(null)} />}
    </section>
  )
}

function Standing({ group }: { group: Group }) {
  const { partitions, members, state, delivery, assignor, tags } = group
  const never = partitions.filter(({ nextOffset }) => nextOffset === null)
  const byLag = partitions.toSorted((a, b) => (b.lag ?? -1) - (a.lag ?? -1))
  return (
    <>
      <div class="figures">
        <Figure name="Lag" value={lagText(partitions)} />
        <Age group={group.group} />
        <Figure name="Members" value={count(members.length)} />
        <Figure name="State" value={<GroupState state={state} />} />
        <Figure name="Delivery" value={delivery} />
        {assignor !== 'sticky' && <Figure name="Assignor" value={assignor} />}
        {tags.length > 0 && <Figure name="Tag filter" value={tags.join(', ')} />}
      </div>
      <div class="reasons" role="status">
        {reasonsOf(group).map((reason) => (
          <p key={reason} class="notice warn">
            {reason}
          </p>
        ))}
        {never.length > 0 && <NeverCommitted partitions={never} />}
      </div>
      {mayOnCluster('monitor') && never.length < partitions.length && <LagChart group={group.group} />}
      <section>
        <h2>Partitions</h2>
        <Table
          label="Partitions"
          columns={PARTITIONS}
          rows={byLag}
          keyOf={({ topic, partition }) => `${topic}/${partition}`}
          linkOf={({ topic, partition, nextOffset }) => linkTo(['topics', topic], { partition, from: nextOffset })}
        />
      </section>
      {members.length > 0 && (
        <section class="after">
          <h2>Members</h2>
          <Table label="Members" columns={MEMBERS} rows={members} keyOf={({ member }) => member} />
        </section>
      )}
    </>
  )
}

/** Formats the total lag. A partition's lag is known only if it has a committed offset and a known end offset. */
function lagText(partitions: readonly GroupPartition[]): string {
  const unknown = partitions.filter(({ lag }) => lag === null)
  if (unknown.length === partitions.length) return 'unknown'
  const isExact = unknown.every(({ highWatermark }) => highWatermark === 0)
  return `${isExact ? '' : 'at least '}${counted(lagOf(partitions), 'record')}`
}

function NeverCommitted({ partitions }: { partitions: readonly GroupPartition[] }) {
  const records = partitions.reduce((sum, one) => sum + (one.highWatermark ?? 0) - (one.logStartOffset ?? 0), 0)
  return (
    <p class={records > 0 ? 'notice warn' : 'muted'}>
      The group has no committed offset in {counted(partitions.length, 'partition')}
      {records > 0 && ` containing ${counted(records, 'record')}, so its lag there is unknown`}.
    </p>
  )
}

/** Shows the age of the oldest unread record, which only the group list endpoint reports. */
function Age({ group }: { group: string }) {
  const { answer } = useAnswer<GroupList>(withQuery('v1/groups', { stats: 'true', prefix: group, limit: 1 }))
  const age = answer?.groups.find((one) => one.group === group)?.stats?.lagMs
  return age ? <Figure name="Oldest unread" value={span(age)} /> : null
}

/** Charts the group's lag over time. The broker starts sampling it on the first request. */
function LagChart({ group }: { group: string }) {
  const stats = useStats({ group })
  if (stats === null) return null
  const lines = linesOf(stats, { names: ['lagRecords'], take: 'max' })
  return <Chart {...{ title: 'Lag in records (last 10 min)', names: [''], lines, unit: 'count' as const }} />
}

const PARTITIONS: readonly Column<GroupPartition>[] = [
  { title: 'Partition', cell: ({ topic, partition }) => `${topic}/${partition}` },
  { title: 'Lag', kind: 'number', cell: ({ lag }) => (lag === null ? '?' : count(lag)) },
  { title: 'Committed offset', kind: 'number', cell: ({ nextOffset }) => nextOffset ?? 'none' },
  { title: 'End offset', kind: 'number', cell: ({ highWatermark }) => highWatermark ?? '?' },
  { title: 'Assigned to', cell: ({ member }) => member ?? <span class="muted">unassigned</span> },
  { title: 'Last commit', cell: ({ committedAt }) => committedAt !== null && <Ago at={committedAt} /> },
]

const MEMBERS: readonly Column<GroupMember>[] = [
  { title: 'Member', kind: 'name', cell: ({ member }) => member },
  { title: 'State', cell: ({ state }) => state },
  { title: 'Partitions', cell: ({ assignment, revoke }) => `${placesOf(assignment)}${letGo(revoke)}` },
  { title: 'Joined', cell: ({ joinedAt }) => <Ago at={joinedAt} /> },
]

function placesOf(assignment: readonly TopicPartitions[]): string {
  if (assignment.length === 0) return 'none'
  return assignment.map(({ topic, partitions }) => `${topic}: ${partitions.join(', ')}`).join('; ')
}

function letGo(revoke: readonly TopicPartitions[]): string {
  return revoke.length === 0 ? '' : `; revoking ${placesOf(revoke)}`
}

function DeleteGroup({ group, onClose }: { group: Group; onClose: () => void }) {
  const to = path`v1/groups/${group.group}`
  const committed = group.partitions.filter(({ nextOffset }) => nextOffset !== null).length
  return (
    <Confirm
      title={`Delete group ${group.group}`}
      name={group.group}
      button="Delete group"
      curl={curlOf(to, { method: 'DELETE' })}
      act={async () => {
        await send('DELETE', to)
        go(linkTo(['groups']))
      }}
      onClose={onClose}
    >
      <p>
        This deletes the group and its committed offsets for <strong>{counted(committed, 'partition')}</strong>. No
        records are deleted.
      </p>
      {group.members.length > 0 && (
        <p class="warn">
          The group has {counted(group.members.length, 'active member')}. Stop all of its consumers first.
        </p>
      )}
    </Confirm>
  )
}
