// The screen for one broker, with its process metrics and the actions that drain it before a shutdown.

import type { Broker, Stats } from '../../../../../openapi/client/types.gen.ts'
import { mayOnCluster } from '../api/access.ts'
import { path } from '../api/address.ts'
import { useAnswer } from '../api/answer.ts'
import { send } from '../api/ask.ts'
import { Chart } from '../charts/chart.tsx'
import { linesOf, useStats } from '../charts/series.ts'
import { useAction } from '../parts/action.ts'
import { Figure } from '../parts/figure.tsx'
import { bytes, count, counted, span } from '../parts/format.ts'
import { Loading, Refusal } from '../parts/notice.tsx'
import { linkTo } from '../place.ts'
import { Events } from './events.tsx'

const EVENTS_SHOWN = 50

export function BrokerScreen({ broker }: { broker: number }) {
  const { answer, problem, reload } = useAnswer<Broker>(path`v1/brokers/${broker}`)
  const stats = useStats({ broker })
  return (
    <section class="screen overview">
      <header class="head">
        <h1>
          <a href={linkTo(['cluster'])}>Cluster</a> Broker {broker}
        </h1>
        {answer !== null && mayOnCluster('operate') && <DrainActions broker={answer} onDone={reload} />}
      </header>
      <Refusal error={problem} onRetry={reload} />
      {answer === null ? problem === null && <Loading /> : <Standing broker={answer} />}
      {stats !== null && <ProcessCharts stats={stats} />}
      {mayOnCluster('operate') && (
        <section>
          <h2>Recent log events</h2>
          <Events broker={broker} limit={EVENTS_SHOWN} />
        </section>
      )}
    </section>
  )
}

function Standing({ broker }: { broker: Broker }) {
  const { state, leads, replicas, moving, rack, process } = broker
  return (
    <div class="figures">
      <Figure
        name="State"
        value={<span class={state === 'live' ? 'good' : 'bad'}>{state === 'live' ? 'live' : 'down'}</span>}
      />
      <Figure name="Leader of" value={counted(leads, 'partition')} />
      <Figure name="Replicas" value={count(replicas)} />
      {moving > 0 && <Figure name="Replicas being moved" value={count(moving)} />}
      {rack !== null && <Figure name="Rack" value={rack} />}
      {process && (
        <>
          <Figure name="Version" value={process.version} />
          <Figure name="Uptime" value={span(Date.now() - Date.parse(process.startedAt))} />
          <Figure name="Disk free" value={`${bytes(process.disk.freeBytes)} of ${bytes(process.disk.totalBytes)}`} />
          {process.openDescriptors !== null && (
            <Figure
              name="File descriptors"
              value={`${count(process.openDescriptors)} of ${process.descriptorsMax === null ? '?' : count(process.descriptorsMax)}`}
            />
          )}
        </>
      )}
    </div>
  )
}

function ProcessCharts({ stats }: { stats: Stats }) {
  return (
    <div class="charts">
      <Chart
        {...{ title: 'Records/s', names: ['in', 'out'], unit: 'count' }}
        lines={linesOf(stats, { names: ['inRecordsPerS', 'outRecordsPerS'] })}
      />
      <Chart
        {...{ title: 'CPU usage (cores)', names: [''], unit: 'cores' }}
        lines={linesOf(stats, { names: ['cpuCores'] })}
      />
      <Chart {...{ title: 'Memory', names: [''], unit: 'bytes' }} lines={linesOf(stats, { names: ['memoryBytes'] })} />
      <Chart
        {...{ title: 'Latency (p99)', names: ['fsync', 'event loop lag'], unit: 'ms' }}
        lines={linesOf(stats, { names: ['syncP99Ms', 'loopLagP99Ms'] })}
      />
    </div>
  )
}

/**
 * Buttons that start or cancel a drain. A broker that leads no partitions can be stopped without clients waiting for a
 * failover.
 */
function DrainActions({ broker, onDone }: { broker: Broker; onDone: () => void }) {
  const at = path`v1/brokers/${broker.id}/drain`
  const act = (method: 'POST' | 'DELETE', body?: unknown) => async (): Promise<void> => {
    await send(method, at, body)
    onDone()
  }
  const leads = useAction(act('POST', {}))
  const data = useAction(act('POST', { replicas: true }))
  const back = useAction(act('DELETE'))
  const isBusy = leads.isBusy || data.isBusy || back.isBusy
  return (
    <>
      {broker.drains === 'none' ? (
        <>
          <button
            type="button"
            disabled={isBusy}
            onClick={leads.run}
            title="Move partition leadership to other brokers. The replicas stay on this broker."
          >
            Drain for restart
          </button>
          <button
            type="button"
            disabled={isBusy}
            onClick={data.run}
            title="Move partition leadership and all replicas to other brokers."
          >
            Drain for removal
          </button>
        </>
      ) : (
        <>
          <span class="warn">
            {broker.drains === 'leaders' ? 'Draining leadership' : 'Draining leadership and replicas'}
          </span>
          <button type="button" disabled={isBusy} onClick={back.run}>
            Cancel drain
          </button>
        </>
      )}
      <Refusal error={leads.error ?? data.error ?? back.error} />
    </>
  )
}
