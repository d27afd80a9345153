// The Overview screen, which shows health findings, throughput, the busiest topics and the groups with the highest lag.

import { useState } from 'preact/hooks'
import type { GroupList, HealthReport, Stats, TopicList } from '../../../../../openapi/client/types.gen.ts'
import { mayOnCluster } from '../api/access.ts'
import { SORTED_EVERY_MS, useAnswer } from '../api/answer.ts'
import { Chart } from '../charts/chart.tsx'
import { type Lines, linesOf, type Span, useStats } from '../charts/series.ts'
import { groupColumns } from '../groups/group-columns.tsx'
import { Loading, Refusal } from '../parts/notice.tsx'
import { Table } from '../parts/table.tsx'
import { linkTo } from '../place.ts'
import { Events } from '../cluster/events.tsx'
import { FirstMinute } from '../topics/first-minute.tsx'
import { topicColumns } from '../topics/topic-columns.tsx'
import { Findings } from '../cluster/findings.tsx'

const SHOWN = 6

export function OverviewScreen() {
  const isEmpty = useAnswer<TopicList>('v1/topics?limit=1').answer?.topics.length === 0
  const busiest = isEmpty ? null : `v1/topics?stats=true&sort=in&limit=${SHOWN}`
  const topics = useAnswer<TopicList>(busiest, SORTED_EVERY_MS)
  const groups = useAnswer<GroupList>(`v1/groups?stats=true&sort=lag&limit=${SHOWN}`, SORTED_EVERY_MS)
  return (
    <section class="screen overview">
      <header class="head">
        <h1>Overview</h1>
      </header>
      {mayOnCluster('monitor') && <Health />}
      <Refusal error={topics.problem} onRetry={topics.reload} />
      {isEmpty && <FirstMinute />}
      {mayOnCluster('monitor') && !isEmpty && <Traffic />}
      {!isEmpty && (
        <div class="pair">
          <section>
            <h2>
              <a href={linkTo(['topics'])}>Busiest topics</a>
            </h2>
            {topics.answer === null ? (
              <Loading />
            ) : (
              <Table
                label="Busiest topics"
                columns={topicColumns(['records', 'in', 'out'])}
                rows={topics.answer.topics}
                keyOf={({ topic }) => topic}
                linkOf={({ topic }) => linkTo(['topics', topic])}
              />
            )}
          </section>
          <section>
            <h2>
              <a href={linkTo(['groups'])}>Consumer groups by lag</a>
            </h2>
            {groups.answer?.groups.length === 0 && <p class="muted">No consumer groups yet.</p>}
            {groups.answer !== null && groups.answer.groups.length > 0 && (
              <Table
                label="Consumer groups by lag"
                columns={groupColumns(['lag', 'age', 'members'])}
                rows={groups.answer.groups}
                keyOf={({ group }) => group}
                linkOf={({ group }) => linkTo(['groups', group])}
              />
            )}
          </section>
        </div>
      )}
      {mayOnCluster('operate') && !isEmpty && <LastWarnings />}
    </section>
  )
}

function Health() {
  const { answer, problem } = useAnswer<HealthReport>('v1/health')
  return (
    <>
      <Refusal error={problem} />
      {answer !== null && <Findings report={answer} />}
    </>
  )
}

const BACK: Readonly<Record<Span, string>> = { '10m': '10 min', '4h': '4 hours', '7d': '7 days' }

function Traffic() {
  const [back, setBack] = useState<Span>('10m')
  const [asTable, setAsTable] = useState(false)
  const stats = useStats({}, back)
  return (
    <section aria-label="Traffic">
      <div class="tools">
        <div class="segments" role="group" aria-label="Time range">
          {Object.entries(BACK).map(([one, words]) => (
            <button key={one} type="button" aria-pressed={one === back} onClick={() => setBack(one as Span)}>
              {words}
            </button>
          ))}
        </div>
        <button type="button" class="link" onClick={() => setAsTable(!asTable)}>
          {asTable ? 'Show as charts' : 'Show as tables'}
        </button>
      </div>
      {stats === null ? <Loading /> : <TrafficCharts stats={stats} span={back} asTable={asTable} />}
    </section>
  )
}

function TrafficCharts({ stats, span, asTable }: { stats: Stats; span: Span; asTable: boolean }) {
  const lines = (names: readonly string[], take: 'sum' | 'max' = 'sum'): Lines => linesOf(stats, { names, span, take })
  return (
    <div class="charts">
      <Chart
        {...{ title: 'Records/s', names: ['in', 'out'], unit: 'count', asTable }}
        lines={lines(['inRecordsPerS', 'outRecordsPerS'])}
      />
      <Chart
        {...{ title: 'Bytes/s', names: ['in', 'out'], unit: 'bytes', asTable }}
        lines={lines(['inBytesPerS', 'outBytesPerS'])}
      />
      <Chart
        {...{ title: 'Request latency (p99)', names: ['produce', 'fetch'], unit: 'ms', asTable }}
        lines={lines(['produceP99Ms', 'fetchP99Ms'], 'max')}
      />
      <Chart
        {...{ title: 'Rejected requests/s', names: [''], unit: 'count', asTable }}
        lines={lines(['refusalsPerS'])}
      />
    </div>
  )
}

/** Shows the broker's recent warnings and errors. */
function LastWarnings() {
  return (
    <section>
      <h2>Recent warnings</h2>
      <Events broker={null} level="warn" limit={SHOWN} />
    </section>
  )
}
