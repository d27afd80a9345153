// A search palette that finds a topic, queue, group or page by part of its name and opens it. The broker filters the
// names, so the search works with any number of them.

import { useState } from 'preact/hooks'
import type { GroupList, QueuePage, TopicList } from '../../../../../openapi/client/types.gen.ts'
import { isAllowedOnCluster } from '../api/access.ts'
import { usePolledResource } from '../api/polling.ts'
import { withQueryParams } from '../api/urls.ts'
import { DeletionSearchLink } from '../parts/change-table.tsx'
import { Dialog } from '../parts/dialog.tsx'
import { formatQueueName, linkToQueue } from '../queues/queue-paths.ts'
import { navigateTo, buildRouteLink } from '../router.ts'
import { visibleNavigationItems } from './views.ts'

interface SearchResult {
  readonly kind: string
  readonly name: string
  readonly link: string
}

const RESULTS_PER_KIND_MAX = 8

/** Returns the static destinations: the console's views and the documentation. */
function pages(): readonly SearchResult[] {
  const views = visibleNavigationItems().map(({ name, title }) => ({
    kind: 'page',
    name: title,
    link: buildRouteLink([name]),
  }))
  const documents = [
    { kind: 'docs', name: 'Documentation', link: 'docs/manual' },
    { kind: 'docs', name: 'API reference', link: 'docs' },
  ]
  const changes = { kind: 'page', name: 'Changes (audit)', link: buildRouteLink(['cluster', 'changes']) }
  return [...views, ...(isAllowedOnCluster('operate') ? [changes] : []), ...documents]
}

export function SearchPalette({ onClose }: { onClose: () => void }) {
  const [text, setText] = useState('')
  const [at, setAt] = useState(0)
  const found = useSearchResults(text.trim())
  const follow = ({ link }: SearchResult): void => {
    onClose()
    if (link.startsWith('#')) navigateTo(link)
    else location.assign(link)
  }
  const onKey = (event: KeyboardEvent): void => {
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key]
    if (step !== undefined) {
      event.preventDefault()
      setAt((before) => Math.max(0, Math.min(before + step, found.length - 1)))
    } else if (event.key === 'Enter' && found[at] !== undefined) {
      event.preventDefault()
      follow(found[at])
    }
  }
  return (
    <Dialog title="Search" onClose={onClose}>
      <input
        type="search"
        role="combobox"
        list={undefined}
        aria-label="Search topics, queues, groups and pages"
        aria-expanded="true"
        aria-controls="found"
        aria-activedescendant={found.length === 0 ? undefined : `found-${at}`}
        placeholder="Search topics, queues, groups and pages"
        autocomplete="off"
        spellcheck={false}
        value={text}
        onKeyDown={onKey}
        onInput={({ currentTarget }) => {
          setText(currentTarget.value)
          setAt(0)
        }}
      />
      <ul id="found" role="listbox" aria-label="Search results" class="found">
        {found.map((one, i) => (
          <li key={one.link} id={`found-${i}`} role="option" aria-selected={i === at} onClick={() => follow(one)}>
            <span>{one.name}</span>
            <small>{one.kind}</small>
          </li>
        ))}
      </ul>
      {found.length === 0 && (
        <p class="hint">
          No matching topics, queues, groups or pages. <DeletionSearchLink name={text.trim()} onClick={onClose} />
        </p>
      )}
    </Dialog>
  )
}

function useSearchResults(text: string): readonly SearchResult[] {
  const query = { q: text, limit: RESULTS_PER_KIND_MAX }
  const topics = usePolledResource<TopicList>(withQueryParams('v1/topics', query)).answer?.topics ?? []
  const groups = usePolledResource<GroupList>(withQueryParams('v1/groups', query)).answer?.groups ?? []
  const queues = usePolledResource<QueuePage>(withQueryParams('v1/queues', query)).answer?.queues ?? []
  const lower = text.toLowerCase()
  return [
    ...pages().filter(({ name }) => name.toLowerCase().includes(lower)),
    ...topics.map(({ topic }) => ({ kind: 'topic', name: topic, link: buildRouteLink(['topics', topic]) })),
    ...queues.map((one) => ({ kind: 'queue', name: formatQueueName(one), link: linkToQueue(one) })),
    ...groups.map(({ group }) => ({ kind: 'group', name: group, link: buildRouteLink(['groups', group]) })),
  ]
}
