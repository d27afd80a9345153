// The navigation sidebar, which includes a cluster health badge. On a narrow screen it becomes a bar above the view.

import { useEffect } from 'preact/hooks'
import type { HealthReport } from '../../../../../openapi/client/types.gen.ts'
import { mayOnCluster, me } from '../api/access.ts'
import { useAnswer } from '../api/answer.ts'
import { causesOf } from '../cluster/findings.tsx'
import { Icon } from '../parts/icon.tsx'
import { zoneName } from '../parts/format.ts'
import { linkTo, place } from '../place.ts'
import { setTheme, setZone, theme, zone } from '../preferences.ts'
import { viewsThere } from './views.ts'

export function Navigation({ onSearch }: { onSearch: () => void }) {
  const current = place.value.names[0] ?? ''
  // Scroll the current link into view, because a narrow screen shows only part of the navigation bar.
  useEffect(() => {
    document.querySelector('.side nav [aria-current]')?.scrollIntoView({ block: 'nearest', inline: 'center' })
  }, [current])
  return (
    <header class="side">
      <a class="brand" href="#/">
        <Mark />
        Naru
      </a>
      <button type="button" class="search" onClick={onSearch}>
        <Icon name="search" />
        <span>Search</span>
        <kbd>Ctrl K</kbd>
      </button>
      <nav aria-label="Main navigation">
        {viewsThere().map(({ name, title, icon }) => (
          <a key={name} href={linkTo([name])} aria-current={name === current ? 'page' : undefined}>
            <Icon name={icon} />
            {title}
            {name === 'cluster' && <HealthMark />}
          </a>
        ))}
      </nav>
      <Standing />
    </header>
  )
}

const HEALTH = { ok: null, degraded: 'warn', failing: 'bad' } as const

/** A badge with the number of cluster problems, visible from every view. */
function HealthMark() {
  const { answer } = useAnswer<HealthReport>('v1/health')
  if (answer === null) return null
  const status = answer.clusterStatus ?? answer.status
  if (status === 'ok') return null
  const causes = causesOf(answer).filter(({ scope }) => scope === 'cluster')
  return (
    <span class={`mark-count ${HEALTH[status]}`} title={causes[0]?.what}>
      {causes.length || '!'}
      <span class="unseen"> {causes.length === 1 ? 'problem' : 'problems'}</span>
    </span>
  )
}

function Mark() {
  return (
    <svg class="mark" viewBox="0 0 32 32" width="24" height="24" aria-hidden="true">
      <rect width="32" height="32" rx="7" />
      <path d="M6 18h20l-4 6H10zM15 7v9H8zM17 9l7 7h-7z" />
    </svg>
  )
}

const THEMES = { system: 'light', light: 'dark', dark: 'system' } as const

/** The sidebar footer, which shows the current user, preferences, documentation links and the version. */
function Standing() {
  const { answer } = useAnswer<HealthReport>(mayOnCluster('monitor') ? 'v1/health' : null)
  const principal = me.value?.principal
  return (
    <div class="standing">
      {me.value !== null && me.value.access === 'required' && (
        <p title="The identity you are signed in as">{principal}</p>
      )}
      <p>
        <button type="button" class="link" onClick={() => setZone(zone.value === 'UTC' ? 'local' : 'UTC')}>
          Time zone: {zone.value === 'UTC' ? 'UTC' : `local (${zoneName()})`}
        </button>
      </p>
      <p>
        <button type="button" class="link" onClick={() => setTheme(THEMES[theme.value])}>
          Theme: {theme.value}
        </button>
      </p>
      <p>
        <a href="docs/manual">Docs</a> · <a href="docs">API reference</a>
      </p>
      {answer !== null && <p class="muted">Naru {answer.version}</p>}
    </div>
  )
}
