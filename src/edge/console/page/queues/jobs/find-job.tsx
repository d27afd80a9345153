// The field that opens a job of a queue by its id.

import { useState } from 'preact/hooks'
import type { JobSearch, Queue } from '../../../../../../openapi/client/types.gen.ts'
import { formatRecordPosition } from '../../api/record.ts'
import { fetchText } from '../../api/request.ts'
import { withQueryParams } from '../../api/urls.ts'
import { useAsyncAction } from '../../parts/action.ts'
import { navigateTo } from '../../router.ts'
import { linkToQueue, queuePath } from '../queue-paths.ts'
import { mayReadResults } from './job-results.tsx'

export function FindJobForm({ queue }: { queue: Queue }) {
  const [id, setId] = useState('')
  const find = useAsyncAction(async () => {
    const text = await fetchText(withQueryParams(`${queuePath(queue)}/job`, { id }))
    const { summary, job, result, searchTruncated, hint = '' } = JSON.parse(text) as JobSearch
    if (job !== null) {
      const tab =
        job.state !== 'finished'
          ? job.state
          : mayReadResults(queue)
            ? 'results'
            : job.outcome === 'completed'
              ? 'completed'
              : 'attempts'
      navigateTo(linkToQueue(queue, tab, { at: formatRecordPosition(job) }))
      if (hint !== '') throw new Error(hint)
    } else if (result !== null) navigateTo(linkToQueue(queue, 'results', { id }))
    else if (summary?.state === 'delayed') navigateTo(linkToQueue(queue, 'delayed'))
    else if (summary?.state === 'removed') throw new Error(`The job has left the queue (${summary.reason}).`)
    else if (summary) throw new Error(`The job was ${summary.state}.`)
    else if (searchTruncated) throw new Error('The job is not among the newest records. Search the jobs of one state.')
    else throw new Error(`The queue has no job with this id. ${hint}`)
  })
  return (
    <form
      class="tools"
      onSubmit={(event) => {
        event.preventDefault()
        if (id !== '') find.run()
      }}
    >
      <input
        aria-label="Find a job by its id"
        placeholder="Find a job by its id"
        autocomplete="off"
        spellcheck={false}
        value={id}
        onInput={({ currentTarget }) => setId(currentTarget.value)}
      />
      <span class="muted" aria-live="polite">
        {find.isBusy ? 'Searching…' : find.error?.message}
      </span>
    </form>
  )
}
