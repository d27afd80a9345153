// The button that adds a job to a queue and then opens it.

import { useState } from 'preact/hooks'
import type { JobSummary, Queue } from '../../../../../../openapi/client/types.gen.ts'
import { parseAmount, describeAmount, describeKey, parseValue } from '../../parts/typed-input.ts'
import { FormField, splitCommaList, FieldError } from '../../parts/form-field.tsx'
import { findJob } from './find-job.tsx'
import { buildRouteLink, navigateTo } from '../../router.ts'
import { isUnconfirmed, JSON_TYPE, sendWrite } from '../../api/request.ts'
import { apiPath, withQueryParams } from '../../api/urls.ts'
import { linkToQueue } from '../queue-paths.ts'
import { isAllowedOnTopic } from '../../api/access.ts'
import { buildCurlCommand } from '../../api/curl.ts'
import { FormDialog } from '../../parts/form-dialog.tsx'

export function AddJobButton({ queue, onAdded }: { queue: Queue; onAdded: () => void }) {
  const [isOpen, setOpen] = useState(false)
  if (!isAllowedOnTopic('write', queue.topic)) return null
  // The jobs of any other queue are the records of a topic, which other readers get too.
  if (queue.topic !== queue.queue)
    return (
      <a class="button" href={buildRouteLink(['topics', queue.topic], { publish: 1 })}>
        Publish a job
      </a>
    )
  return (
    <>
      <button type="button" onClick={() => setOpen(true)}>
        Add job…
      </button>
      {isOpen && <AddJobDialog queue={queue} onAdded={onAdded} onClose={() => setOpen(false)} />}
    </>
  )
}

function AddJobDialog({ queue, onAdded, onClose }: { queue: Queue; onAdded: () => void; onClose: () => void }) {
  const [texts, setTexts] = useState({ value: '', id: '', delay: '', key: '', tags: '', priority: '' })
  const field = (name: keyof typeof texts) => ({
    name,
    value: texts[name],
    onChange: (text: string) => setTexts({ ...texts, [name]: text }),
  })
  const { json, reading } = parseValue(texts.value)
  const delayMs = parseAmount('duration', texts.delay)
  const to = withQueryParams(apiPath`v1/queues/${queue.queue}/jobs`, {
    format: 'value',
    id: texts.id.trim(),
    delay: delayMs instanceof Error ? undefined : `${delayMs}ms`,
    key: texts.key,
    tags: splitCommaList(texts.tags).join(),
    priority: texts.priority,
  })
  const sent = { method: 'POST', contentType: JSON_TYPE, body: json } as const
  const add = async (): Promise<void> => {
    // An add with a delay would replace a delayed job with its id. A retry would find its own job.
    const taken =
      texts.id.trim() === '' || isUnconfirmed(to, sent) ? null : (await findJob(queue, texts.id.trim(), 'none')).summary
    if (taken)
      throw new FieldError('id', `A job with this id already exists, and is ${taken.state}. Nothing was added.`)
    const { id } = await sendWrite<JobSummary>(to, sent)
    onAdded()
    onClose()
    navigateTo(linkToQueue(queue, delayMs instanceof Error ? 'waiting' : 'delayed', { job: id }))
  }
  return (
    <FormDialog
      title={`Add a job to ${queue.queue}`}
      button="Add job"
      curl={texts.value === '' ? null : buildCurlCommand(to, sent)}
      onSubmit={add}
      onClose={onClose}
    >
      <FormField
        label="Value"
        {...field('value')}
        reading={reading}
        isRequired
        isMultiline
        placeholder='{"to":"ann@example.org"}'
      />
      <FormField label="Id" {...field('id')} placeholder="random" />
      <FormField label="Delay" {...field('delay')} reading={describeAmount('duration', delayMs)} placeholder="none" />
      <FormField label="Key" {...field('key')} reading={describeKey(texts.key)} placeholder="none" />
      {queue.tags.length > 0 && (
        <FormField
          label="Tags"
          {...field('tags')}
          isRequired
          hint={`The queue takes jobs with one of these tags: ${queue.tags.join(', ')}.`}
        />
      )}
      {queue.priorities !== undefined && (
        <FormField
          label="Priority"
          {...field('priority')}
          pattern="[0-9]+"
          hint={`From 1, the most urgent, to ${queue.priorities.length}.`}
        />
      )}
    </FormDialog>
  )
}
