// The form for publishing a record. The request and its curl equivalent are built from the same draft. JSON is sent
// exactly as typed and is parsed only to report syntax errors.

import { useEffect, useState } from 'preact/hooks'
import type { Produced, Topic } from '../../../../../openapi/client/types.gen.ts'
import {
  ADDED_BY_HEADER,
  JOB_ID_HEADER,
  SQS_DEDUPLICATION_HEADER,
  SQS_ID_HEADER,
} from '../../../../core/foundation/base/index.ts'
import { apiPath, recordsPath, withQueryParams } from '../api/urls.ts'
import { JSON_TYPE, type ApiRequestOptions, fetchBytes, sendWrite } from '../api/request.ts'
import { buildCurlCommand } from '../api/curl.ts'
import { type ConsoleRecord, recordValueText, recordKeyText } from '../api/record.ts'
import { CodeSnippet } from '../parts/code-line.tsx'
import { formatDateTime, timeZoneLabel } from '../parts/format.ts'
import { Icon } from '../parts/icon.tsx'
import { ErrorNotice } from '../parts/notice.tsx'
import { buildRouteLink, linkWithQuery } from '../router.ts'
import { linkToRecord } from './record-table.tsx'
import { parseTagList } from './record-toolbar.tsx'
import { FormError, focusOnMount, DialogForm } from '../parts/form-dialog.tsx'
import { describeKey, findJsonError, parseHeaderLines, parseAmount, describeAmount } from '../parts/typed-input.ts'
import { ActionButton, useAsyncAction } from '../parts/action.tsx'
import { FormField } from '../parts/form-field.tsx'

const FORMATS = { text: 'Text', json: 'JSON', binary: 'Base64', tombstone: 'Tombstone' }

/** The headers that identify a job. A copy that kept them would share the id of the original, and lose its result. */
const IDENTITY_HEADERS = [JOB_ID_HEADER, ADDED_BY_HEADER, SQS_ID_HEADER, SQS_DEDUPLICATION_HEADER]

interface Draft {
  readonly value: string
  /** Null until the user chooses. A JSON object or array is then sent as JSON, and anything else as text. */
  readonly format: keyof typeof FORMATS | null
  readonly key: string
  readonly isKeyBinary: boolean
  readonly tags: string
  /** The target partition, or an empty string to let the key determine it. */
  readonly partition: string
  /** Record headers, one `name: value` pair per line. */
  readonly headers: string
  /** The delivery delay, such as `10m`, or an empty string for immediate delivery. */
  readonly delay: string
  /** The copied record. A text field cannot hold every value, so the fields that are not edited come from here. */
  readonly original: ConsoleRecord | null
}

const EMPTY: Draft = {
  value: '',
  format: null,
  key: '',
  isKeyBinary: false,
  tags: '',
  partition: '',
  headers: '',
  delay: '',
  original: null,
}

interface PublishPanelProps {
  readonly topic: Topic
  /** A record that prefills the form, or null for an empty form. */
  readonly draft: ConsoleRecord | null
  readonly onPublished: () => void
}

export function PublishPanel({ topic, draft: copied, onPublished }: PublishPanelProps) {
  const [draft, setDraft] = useState<Draft>(() => (copied === null ? EMPTY : draftOf(copied)))
  const [produced, setProduced] = useState<Produced | null>(null)
  useEffect(() => {
    if (copied !== null) setDraft(draftOf(copied))
  }, [copied])
  const change = (changed: Partial<Draft>): void => setDraft({ ...draft, ...changed })
  const format = formatOf(draft)
  const isJsonString = useIsJsonString(topic.topic, copied)
  const isReady = format !== 'text' || isJsonString !== null
  const [to, sent] = buildPublishRequest(topic.topic, draft, isJsonString === true)
  const syntaxError = format === 'json' && draft.value !== '' ? findJsonError(draft.value) : null
  const headers = parseHeaderLines(draft.headers)
  const omitted = IDENTITY_HEADERS.filter((name) => copied?.headers?.[name] !== undefined)
  const publish = useAsyncAction(async () => {
    if (!isReady || (format === 'json' && findJsonError(draft.value) !== null)) return
    setProduced(null)
    setProduced(await sendWrite<Produced>(to, sent))
    onPublished()
  })
  return (
    <aside class="panel" aria-label="Publish">
      <header>
        <h2>Publish a record</h2>
        <a class="button quiet" href={linkWithQuery({ publish: null })} aria-label="Close publish form">
          <Icon name="close" />
        </a>
      </header>
      <DialogForm error={publish.error} onSubmit={publish.run}>
        <div>
          <label for="publish-value">Value</label>
          <div class="segments" role="group" aria-label="Value format">
            {Object.entries(FORMATS).map(([one, title]) => (
              <button
                key={one}
                type="button"
                aria-pressed={one === format}
                onClick={() => change({ format: one as typeof format })}
              >
                {title}
              </button>
            ))}
          </div>
          <textarea
            id="publish-value"
            ref={focusOnMount}
            disabled={format === 'tombstone'}
            rows={7}
            spellcheck={false}
            value={format === 'tombstone' ? 'A tombstone has no value. It deletes its key.' : draft.value}
            aria-invalid={syntaxError !== null}
            aria-describedby="publish-fault"
            onInput={({ currentTarget }) => change({ value: currentTarget.value })}
          />
          <p id="publish-fault" class="bad">
            {syntaxError?.message}
          </p>
        </div>
        <FormField
          label={draft.isKeyBinary ? 'Key (Base64)' : 'Key'}
          name="key"
          placeholder="optional; determines the partition"
          value={draft.key}
          reading={draft.isKeyBinary ? undefined : describeKey(draft.key)}
          onChange={(key) => change({ key })}
        />
        <FormField
          label="Tags"
          name="tags"
          placeholder="vip, eu"
          value={draft.tags}
          onChange={(tags) => change({ tags })}
        />
        {omitted.length > 0 && <p class="hint">The copy is a new job, without the original’s {omitted.join(', ')}.</p>}
        <details>
          <summary>Headers, partition, delay</summary>
          <div class="stack">
            <FormField
              label="Headers"
              name="headers"
              reading={headers instanceof Error && isEdited(draft, 'headers') ? headers : undefined}
              isMultiline
              placeholder="source: console"
              value={draft.headers}
              onChange={(text) => change({ headers: text })}
            />
            <label>
              Partition
              <select
                value={draft.partition}
                onChange={({ currentTarget }) => change({ partition: currentTarget.value })}
              >
                <option value="">automatic</option>
                {topic.partitions.map(({ partition }) => (
                  <option key={partition}>{partition}</option>
                ))}
              </select>
            </label>
            <FormField
              label="Delay"
              name="delay"
              reading={describeAmount('duration', parseAmount('duration', draft.delay))}
              placeholder="10m, 2h, 7d"
              value={draft.delay}
              onChange={(delay) => change({ delay })}
            />
          </div>
        </details>
        {format === 'text' && isJsonString instanceof Error && (
          <ErrorNotice error={isJsonString} failed="The copy is sent as plain text, because reading the original" />
        )}
        <ActionButton
          class="primary"
          title="Ctrl+Enter"
          action={publish}
          submits
          disabled={!isReady || (format === 'json' && draft.value === '')}
        >
          Publish
        </ActionButton>
        <div role="status">{produced !== null && <PublishResult produced={produced} />}</div>
        <FormError />
      </DialogForm>
      <CodeSnippet text={buildCurlCommand(to, sent)} label="Equivalent curl command" />
    </aside>
  )
}

/**
 * Whether a copied value is stored as a JSON string, or null until that is known. A list of records shows plain text
 * in the same way, so only the stored bytes tell them apart.
 */
function useIsJsonString(topic: string, record: ConsoleRecord | null): boolean | Error | null {
  const [read, setRead] = useState<{ record: ConsoleRecord; answer: boolean | Error } | null>(null)
  const isQuoted = record?.json?.startsWith('"') === true
  useEffect(() => {
    if (!isQuoted) return
    let isCurrent = true
    void fetchBytes(apiPath`v1/topics/${topic}/partitions/${record.partition}/records/${record.offset}`)
      .then(
        (stored) => stored.length > new TextEncoder().encode(recordValueText(record)!).length,
        (error: Error) => error,
      )
      .then((answer) => isCurrent && setRead({ record, answer }))
    return () => (isCurrent = false)
  }, [topic, record])
  return isQuoted && (read?.record === record ? read.answer : null)
}

function PublishResult({ produced: { topic, partitions = [], scheduled = [] } }: { produced: Produced }) {
  return (
    <p class="good">
      {scheduled.map(({ id, deliverAt }) => (
        <a key={id} href={buildRouteLink(['topics', topic, 'scheduled'])}>
          Scheduled for {formatDateTime(deliverAt).slice(0, -4)} {timeZoneLabel(deliverAt)}
        </a>
      ))}
      {partitions.map(({ partition, baseOffset }) => (
        <a key={partition} href={linkToRecord({ partition, offset: baseOffset })}>
          Published to partition {partition}, offset {baseOffset}
        </a>
      ))}
    </p>
  )
}

function formatOf({ format, value }: Draft): keyof typeof FORMATS {
  return format ?? (/^\s*[{[]/.test(value) && findJsonError(value) === null ? 'json' : 'text')
}

function isEdited(draft: Draft, field: 'key' | 'tags' | 'headers'): boolean {
  return draft.original === null || draft[field] !== draftOf(draft.original)[field]
}

/** Builds the publish request. Plain text is its body. Anything that a URL cannot carry is sent as a record object. */
function buildPublishRequest(
  topic: string,
  draft: Draft,
  isJsonString: boolean,
): [to: string, sent: ApiRequestOptions] {
  const { value, partition, original } = draft
  const format = formatOf(draft)
  const to = recordsPath(topic, partition === '' ? null : Number(partition))
  const delayMs = parseAmount('duration', draft.delay)
  const delay = delayMs instanceof Error ? undefined : `${delayMs}ms`
  const key = isEdited(draft, 'key') ? draft.key || undefined : (recordKeyText(original!) ?? undefined)
  const tags = isEdited(draft, 'tags') ? parseTagList(draft.tags) : (original!.tags ?? [])
  const headers = isEdited(draft, 'headers') ? parseHeaderLines(draft.headers) : (original!.headers ?? {})
  const hasHeaders = Object.keys(headers).length > 0
  if (format === 'text' && original === null && !hasHeaders)
    return [
      withQueryParams(to, { key, tags: tags.join(','), delay }),
      { method: 'POST', contentType: 'text/plain', body: value },
    ]
  const fields = JSON.stringify({
    [draft.isKeyBinary ? 'keyBase64' : 'key']: key,
    ...(tags.length > 0 && { tags }),
    ...(hasHeaders && { headers }),
    ttlMs: original?.ttlMs,
  }).slice(1, -1)
  const content = {
    // Bytes keep text as it is, where a JSON string would add its quotes.
    text: () =>
      isJsonString
        ? `"value":${JSON.stringify(value)}`
        : `"valueBase64":"${btoa(Array.from(new TextEncoder().encode(value), (byte) => String.fromCharCode(byte)).join(''))}"`,
    json: () => `"value":${value.trim()}`,
    binary: () => `"valueBase64":${JSON.stringify(value.trim())}`,
    tombstone: () => '"tombstone":true',
  }[format]()
  const body = `{${[fields, content].filter(Boolean).join(',')}}`
  return [withQueryParams(to, { delay }), { method: 'POST', contentType: JSON_TYPE, body }]
}

function draftOf(record: ConsoleRecord): Draft {
  const { tombstone, valueBase64, json = '', keyBase64, tags = [] } = record
  const headers = Object.entries(record.headers ?? {}).filter(([name]) => !IDENTITY_HEADERS.includes(name))
  return {
    ...EMPTY,
    value: valueBase64 ?? recordValueText(record) ?? '',
    format:
      tombstone === true ? 'tombstone' : valueBase64 !== undefined ? 'binary' : json.startsWith('"') ? 'text' : 'json',
    key: recordKeyText(record) ?? '',
    isKeyBinary: keyBase64 !== undefined,
    tags: tags.join(', '),
    headers: headers.map(([name, text]) => `${name}: ${text}`).join('\n'),
    original: { ...record, headers: Object.fromEntries(headers) },
  }
}
