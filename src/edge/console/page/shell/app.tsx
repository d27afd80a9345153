// The console's layout: the navigation sidebar, warning banners, the current view and global dialogs.

import { useEffect, useState } from 'preact/hooks'
import { me } from '../api/access.ts'
import { silentSince } from '../api/ask.ts'
import { keyWanted } from '../api/key.ts'
import { clock } from '../parts/format.ts'
import { linkTo, place } from '../place.ts'
import { KeyDialog } from './key-dialog.tsx'
import { Navigation } from './navigation.tsx'
import { Palette } from './palette.tsx'
import { screenOf } from './screens.tsx'
import { KeysHelp, useShortcuts } from './shortcuts.tsx'

export function App() {
  const [opened, setOpened] = useState<'search' | 'keys' | null>(null)
  useShortcuts(setOpened)
  const { names } = place.value
  const { title, view } = screenOf(names)
  useEffect(() => {
    document.title = title === '' ? 'Naru' : `${title} · Naru`
  }, [title])
  return (
    <>
      <a
        class="skip"
        href="#main"
        onClick={(event) => {
          event.preventDefault()
          document.getElementById('main')!.focus()
        }}
      >
        Skip to content
      </a>
      <Navigation onSearch={() => setOpened('search')} />
      <main id="main" tabIndex={-1}>
        <Silence />
        <OpenToAll />
        {view}
      </main>
      {opened === 'search' && <Palette onClose={() => setOpened(null)} />}
      {opened === 'keys' && <KeysHelp onClose={() => setOpened(null)} />}
      {keyWanted.value !== null && <KeyDialog why={keyWanted.value} />}
    </>
  )
}

const OWN_MACHINE = ['localhost', '127.0.0.1', '[::1]']

/**
 * Warns if authentication is off and the page was not loaded from localhost, because other hosts can then reach the
 * broker too.
 */
function OpenToAll() {
  if (me.value?.access !== 'open' || OWN_MACHINE.includes(location.hostname)) return null
  return (
    <p class="notice warn">
      <span>
        Authentication is off: anyone who can connect to this broker has full access.{' '}
        <a href={linkTo(['access'])}>Enable authentication</a>
      </span>
    </p>
  )
}

/** Warns that the broker is unreachable and that the displayed data may be stale. */
function Silence() {
  const since = silentSince.value
  return (
    <div role="status">
      {since !== null && (
        <p class="notice bad">
          The broker has been unreachable since {clock(since).slice(0, 8)}. The data on this page may be out of date.
          Reconnecting…
        </p>
      )}
    </div>
  )
}
