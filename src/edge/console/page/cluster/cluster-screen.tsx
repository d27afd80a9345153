// The Cluster screen, which shows health findings, brokers, reassignments, effective limits and settings.

import type { BrokerList, Cluster, HealthReport } from '../../../../../openapi/client/types.gen.ts'
import { mayOnCluster } from '../api/access.ts'
import { useAnswer } from '../api/answer.ts'
import { count } from '../parts/format.ts'
import { Figure } from '../parts/figure.tsx'
import { Loading, Refusal } from '../parts/notice.tsx'
import { Tabs } from '../parts/tabs.tsx'
import { linkTo } from '../place.ts'
import { Findings } from './findings.tsx'
import { Archive } from './archive.tsx'
import { Brokers } from './brokers.tsx'
import { BalanceAction, UpgradeAction } from './cluster-actions.tsx'
import { Limits } from './limits.tsx'
import { Moves } from './moves.tsx'
import { Settings } from './settings.tsx'

export function ClusterScreen({ part }: { part: string | undefined }) {
  const settings = { title: 'Settings', link: linkTo(['cluster', 'settings']), isCurrent: part === 'settings' }
  return (
    <section class="screen">
      <header class="head">
        <h1>Cluster</h1>
        <BalanceAction />
      </header>
      <Tabs
        label="Cluster sections"
        tabs={[
          { title: 'Brokers', link: linkTo(['cluster']), isCurrent: part === undefined },
          { title: 'Limits', link: linkTo(['cluster', 'limits']), isCurrent: part === 'limits' },
          ...(mayOnCluster('operate') ? [settings] : []),
        ]}
      />
      {part === 'limits' ? <Limits /> : part === 'settings' ? <Settings /> : <Standing />}
    </section>
  )
}

function Standing() {
  const cluster = useAnswer<Cluster>('v1/cluster')
  const health = useAnswer<HealthReport>('v1/health')
  const brokers = useAnswer<BrokerList>('v1/brokers')
  return (
    <>
      {health.answer !== null && <Findings report={health.answer} isClusterOnly />}
      <Refusal error={cluster.problem ?? brokers.problem} onRetry={cluster.reload} />
      {cluster.answer === null ? cluster.problem === null && <Loading /> : <Figures cluster={cluster.answer} />}
      {cluster.answer !== null && <UpgradeAction cluster={cluster.answer} onDone={cluster.reload} />}
      {brokers.answer !== null && <Brokers brokers={brokers.answer.brokers} />}
      <Moves />
      <Archive />
    </>
  )
}

function Figures({ cluster }: { cluster: Cluster }) {
  const { brokers, controller, topics, partitions, health, version, featureLevel } = cluster
  const live = brokers.filter(({ state }) => state === 'live').length
  return (
    <div class="figures">
      <Figure name="Live brokers" value={`${live} of ${brokers.length}`} />
      <Figure name="Controller" value={controller ?? <span class="bad">none</span>} />
      <Figure name="Topics" value={count(topics)} />
      <Figure name="Partitions" value={count(partitions)} />
      {health.moving > 0 && <Figure name="Reassignments" value={count(health.moving)} />}
      <Figure name="Version" value={version} />
      <Figure name="Feature level" value={featureLevel} />
    </div>
  )
}
