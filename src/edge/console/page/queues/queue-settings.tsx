// The Settings tab of a queue. It explains and edits each setting, and deletes the queue.

import { useState } from 'preact/hooks'
import type { Queue } from '../../../../../openapi/client/types.gen.ts'
import { isAllowedOnTopic } from '../api/access.ts'
import { buildCurlCommand, buildJsonCurlCommand } from '../api/curl.ts'
import { sendJson, sendWrite } from '../api/request.ts'
import { ConfirmDialog } from '../parts/confirm.tsx'
import { FormDialog } from '../parts/form-dialog.tsx'
import { FormField } from '../parts/form-field.tsx'
import { formatCountWithNoun } from '../parts/format.ts'
import { MessageText } from '../parts/message-text.tsx'
import { SettingList } from '../parts/setting-list.tsx'
import { buildRouteLink, navigateTo } from '../router.ts'
import { PurgeEffects } from '../parts/effects.tsx'
import { mayConfigureQueue, queuePath } from './queue-paths.ts'
import { QUEUE_FIELDS, type SettingField } from './setting-fields.ts'

export function QueueSettingsTab({ queue, onChange }: { queue: Queue; onChange: () => void }) {
  const [edited, setEdited] = useState<SettingField | null>(null)
  const [isDeleting, setDeleting] = useState(false)
  const [isPurging, setPurging] = useState(false)
  const [warnings, setWarnings] = useState<readonly string[]>([])
  const close = (): void => {
    setEdited(null)
    setPurging(false)
    onChange()
  }
  return (
    <div>
      {warnings.map((warning) => (
        <p key={warning} class="notice warn" role="alert">
          <MessageText text={warning} />
        </p>
      ))}
      <SettingList
        settings={QUEUE_FIELDS.map((setting) => ({
          name: setting.name,
          explanation: setting.explanation,
          value: setting.format(queue),
          onEdit: mayConfigureQueue(queue) ? () => setEdited(setting) : null,
        }))}
      />
      {isAllowedOnTopic('alter', queue.topic) && (
        <p class="after">
          <button type="button" class="danger quiet" onClick={() => setPurging(true)}>
            Purge queue…
          </button>{' '}
          <button type="button" class="danger quiet" onClick={() => setDeleting(true)}>
            Delete queue…
          </button>
        </p>
      )}
      {edited !== null && <EditSettingDialog queue={queue} setting={edited} onWarnings={setWarnings} onClose={close} />}
      {isPurging && <PurgeDialog queue={queue} onClose={close} />}
      {isDeleting && (
        <ConfirmDialog
          title={`Delete queue ${queue.queue}`}
          name={queue.queue}
          button="Delete queue"
          deletes={[queuePath(queue)]}
          curl={buildCurlCommand(queuePath(queue), { method: 'DELETE' })}
          act={async () => {
            await sendJson('DELETE', queuePath(queue))
            navigateTo(buildRouteLink(['queues']))
          }}
          onClose={() => setDeleting(false)}
        >
          <p>
            The queue, its delivery state and its list of <strong>{formatCountWithNoun(queue.dead, 'dead job')}</strong>{' '}
            will be deleted. The records remain in the topic, unless it keeps only unfinished work.
          </p>
        </ConfirmDialog>
      )}
    </div>
  )
}

function PurgeDialog({ queue, onClose }: { queue: Queue; onClose: () => void }) {
  const [unconfirmed] = useState(() => new Map<string, string>())
  const path = `${queuePath(queue)}/purge`
  return (
    <ConfirmDialog
      title={`Purge queue ${queue.queue}`}
      name={queue.queue}
      button="Purge queue"
      curl={buildCurlCommand(path, { method: 'POST' })}
      act={async () => {
        await sendWrite(path, { method: 'POST' }, unconfirmed)
        onClose()
      }}
      onClose={onClose}
    >
      <p>
        The queue drops all jobs that are waiting, in flight, retrying or dead, and never delivers them. The records
        remain in the topic, unless it keeps only unfinished work.
      </p>
      <PurgeEffects path={path} />
    </ConfirmDialog>
  )
}

function EditSettingDialog({
  queue,
  setting,
  onWarnings,
  onClose,
}: {
  queue: Queue
  setting: SettingField
  onWarnings: (warnings: readonly string[]) => void
  onClose: () => void
}) {
  const { name, explanation, parse, pattern, choices, isOptional } = setting
  const [initialText] = useState(() => setting.toText(queue))
  const [text, setText] = useState(initialText)
  const body = { [name]: parse(text) }
  const [method, path] =
    name === 'order' ? (['POST', `${queuePath(queue)}/order`] as const) : (['PUT', queuePath(queue)] as const)
  return (
    <FormDialog
      title={`Edit ${name}`}
      button="Save"
      canSubmit={text !== initialText}
      curl={buildJsonCurlCommand(method, path, body)}
      change={[method, path, body]}
      onSubmit={async () => {
        const { warnings = [] } = await sendJson<Queue>(method, path, body)
        onWarnings(warnings)
        onClose()
      }}
      onClose={onClose}
    >
      <FormField
        label={name}
        name={name}
        reading={setting.read(text)}
        hint={isOptional ? `${explanation} Leave empty to disable this setting.` : explanation}
        isRequired={!isOptional}
        pattern={pattern}
        choices={choices}
        value={text}
        onChange={setText}
      />
    </FormDialog>
  )
}
