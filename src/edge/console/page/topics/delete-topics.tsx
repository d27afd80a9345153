// Deletes the topics that match the filter and that the user may delete. Only the topics listed in the confirmation
// dialog are deleted, one at a time, stopping at the first error.

import { useState } from 'preact/hooks'
import type { TopicList } from '../../../../../openapi/client/types.gen.ts'
import { isAllowedOnTopic } from '../api/access.ts'
import { toAbsoluteUrl, apiPath, withQueryParams } from '../api/urls.ts'
import { ApiError, fetchJson, sendJson } from '../api/request.ts'
import { ConfirmDialog } from '../parts/confirm.tsx'
import { useIsDialogOpen } from '../parts/dialog.tsx'
import { formatCount, formatCountWithNoun } from '../parts/format.ts'

type Topics = readonly TopicList['topics'][number][]

export function DeleteTopicsButton({ found, onChange }: { found: Topics; onChange: () => void }) {
  const [named, setNamed] = useState<Topics | null>(null)
  const allowed = found.filter(({ topic }) => isAllowedOnTopic('delete', topic))
  const close = (): void => {
    setNamed(null)
    onChange()
  }
  return (
    <>
      {allowed.length > 1 && (
        <button type="button" onClick={() => setNamed(allowed)}>
          Delete {formatCountWithNoun(allowed.length, 'topic')}…
        </button>
      )}
      {named !== null && <DeleteDialog topics={named} polled={found} onClose={close} />}
    </>
  )
}

function DeleteDialog({ topics, polled, onClose }: { topics: Topics; polled: Topics; onClose: () => void }) {
  const [done, setDone] = useState(0)
  const isOpen = useIsDialogOpen()
  const names = topics.map(({ topic }) => topic)
  const [recounted, setRecounted] = useState<Topics | null>(null)
  const known = new Map([...topics, ...(recounted ?? polled)].map(({ topic, stats }) => [topic, stats?.records ?? 0]))
  const records = names.reduce((sum, name) => sum + known.get(name)!, 0)
  const recount = async (): Promise<boolean> => {
    const latest: Topics[number][] = []
    for (const name of names.slice(done)) {
      if (!isOpen()) return false
      const list = await fetchJson<TopicList>(withQueryParams('v1/topics', { prefix: name, stats: 'true', limit: 1 }))
      latest.push(...list.topics.filter(({ topic }) => topic === name))
    }
    // A busy topic always has a few more, so the user is asked again only about one that was shown as empty.
    const hasGrown = latest.some(
      ({ topic, stats }) => (stats?.records ?? 0) > known.get(topic)! && (recounted === null || known.get(topic) === 0),
    )
    if (hasGrown) setRecounted(latest)
    return hasGrown
  }
  const act = async (): Promise<void> => {
    // A retry skips the topics already deleted, because a producer may have recreated one of them.
    for (let at = done; at < names.length; setDone(++at)) {
      if (!isOpen()) return
      await sendJson('DELETE', apiPath`v1/topics/${names[at]}`).catch((error: unknown) => {
        if (!(error instanceof ApiError && error.problem.code === 'unknown-topic')) throw error
      })
    }
    onClose()
  }
  return (
    <ConfirmDialog
      title={`Delete ${formatCountWithNoun(names.length, 'topic')}`}
      name={String(names.length)}
      button="Delete topics"
      deletes={names.map((name) => apiPath`v1/topics/${name}`)}
      curl={`curl -X DELETE '${toAbsoluteUrl('v1/topics/')}{${names.join()}}'`}
      recount={recount}
      act={act}
      onClose={onClose}
    >
      <p>
        The following topics, their queues and <strong>{formatCountWithNoun(records, 'record')}</strong> will be
        permanently deleted:
      </p>
      <ul class="names" tabIndex={0} aria-label="Topics to delete">
        {names.map((name) => (
          <li key={name}>{name}</li>
        ))}
      </ul>
      {done > 0 && (
        <p>
          Deleted {formatCount(done)} of {formatCount(names.length)} topics.
        </p>
      )}
    </ConfirmDialog>
  )
}
