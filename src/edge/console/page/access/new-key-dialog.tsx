// A dialog that creates an API key for a predefined role. It shows the equivalent API request, which the user can edit
// to grant more specific permissions.

import { useState } from 'preact/hooks'
import type { Grant, NewKey } from '../../../../../openapi/client/types.gen.ts'
import {
  isJobQueueRole,
  jobQueueGrants,
  KEY_ROLES,
  type KeyRoleName,
  type RoleResources,
} from '../../../../core/foundation/access/index.ts'
import { FULL_ACCESS_GRANTS } from '../api/access.ts'
import { ApiError, jsonRequest, sendJson, sendWrite } from '../api/request.ts'
import { apiPath } from '../api/urls.ts'
import { buildJsonCurlCommand } from '../api/curl.ts'
import { FormDialog } from '../parts/form-dialog.tsx'
import { expiryAfter, LifetimeField } from './key-expiry.tsx'
import { splitCommaList, FormField } from '../parts/form-field.tsx'

type Role = 'produce' | 'consume' | 'both' | 'sqs' | 'monitor' | 'everything'

const ROLE_LABELS: Readonly<Record<Role, string>> = {
  consume: 'Read topics in any group or queue',
  produce: 'Create topics and write to them',
  both: 'Create, write and read topics, in any group',
  sqs: 'SQS client: create queues, and send and receive messages',
  monitor: 'Monitoring: view health and metrics, but no records',
  everything: 'Admin: full access, including key management',
}

const RESOURCE_LABELS: Readonly<Record<keyof RoleResources, string>> = {
  topics: 'Topics',
  groups: 'Queues or consumer groups',
  outputTopics: 'Output topics',
  resultsTopics: 'Results topics',
}

interface NewKeyDialogProps {
  readonly onClose: () => void
  readonly onCreated: (key: NewKey) => void
}

export function NewKeyDialog({ onClose, onCreated }: NewKeyDialogProps) {
  const [name, setName] = useState('')
  const [purpose, setPurpose] = useState<Role | KeyRoleName>('consume')
  const [lifetime, setLifetime] = useState('')
  const [queueText, setQueueText] = useState('')
  const [typed, setTyped] = useState<Partial<Record<keyof RoleResources, string>>>({})
  const texts = { topics: '', groups: '', outputTopics: '', resultsTopics: '', ...typed }
  const namesOf = (resource: keyof RoleResources): string[] => texts[resource].split(/[\s,]+/).filter(Boolean)
  const topics = namesOf('topics')
  const serviceRole = purpose in KEY_ROLES ? KEY_ROLES[purpose as KeyRoleName] : null
  const resources = {
    topics,
    groups: namesOf('groups'),
    outputTopics: namesOf('outputTopics'),
    resultsTopics: namesOf('resultsTopics'),
  }
  const queueRole =
    serviceRole !== null && isJobQueueRole(purpose as KeyRoleName)
      ? (purpose as Parameters<typeof jobQueueGrants>[0])
      : null
  const queues = queueRole === null ? [] : splitCommaList(queueText)
  const body = {
    name: name.trim(),
    ...(lifetime !== '' && { expiresAt: expiryAfter(lifetime) }),
    grants:
      queues.length > 0
        ? jobQueueGrants(queueRole!, queues)
        : (serviceRole?.grants(resources) ?? grantsFor(purpose as Role, topics)),
    ...(purpose === 'sqs' && { sqs: true }),
  }
  const [unconfirmed] = useState(() => new Map<string, string>())
  const submit = async (): Promise<void> => {
    try {
      onCreated(await sendWrite('v1/keys', jsonRequest('POST', body), unconfirmed))
    } catch (error) {
      const keyId = error instanceof ApiError ? error.problem.keyId : undefined
      if (keyId === undefined) throw error
      // The secret of that key was in a lost response, so nobody can use it.
      await sendJson('DELETE', apiPath`v1/keys/${keyId}`)
      unconfirmed.clear()
      await submit()
    }
  }
  const isForTopics = purpose === 'produce' || purpose === 'consume' || purpose === 'both' || purpose === 'sqs'
  const needs = queues.length > 0 ? [] : (serviceRole?.needs ?? (isForTopics ? (['topics'] as const) : []))
  return (
    <FormDialog
      title="New API key"
      button="Create key"
      curl={name === '' ? null : buildJsonCurlCommand('POST', 'v1/keys', body)}
      onSubmit={submit}
      onClose={onClose}
    >
      <label>
        Name
        <input
          required
          maxLength={256}
          placeholder="billing-service"
          autocomplete="off"
          value={name}
          onInput={({ currentTarget }) => setName(currentTarget.value)}
        />
      </label>
      <label>
        Role
        <select value={purpose} onChange={({ currentTarget }) => setPurpose(currentTarget.value as Role | KeyRoleName)}>
          <optgroup label="One service or person">
            {Object.entries(KEY_ROLES).map(([role, { about }]) => (
              <option key={role} value={role}>
                {role}: {about}
              </option>
            ))}
          </optgroup>
          <optgroup label="Broad access">
            {Object.entries(ROLE_LABELS).map(([one, words]) => (
              <option key={one} value={one}>
                {words}
              </option>
            ))}
          </optgroup>
        </select>
      </label>
      {queueRole !== null && (
        <FormField
          label="Queues with one name"
          hint="The role then also covers their results and dead letters. Leave it empty to name topics instead."
          pattern="[^*]+"
          placeholder="mail, reports"
          value={queueText}
          onChange={setQueueText}
        />
      )}
      {needs.map((resource) => (
        <label key={resource}>
          {RESOURCE_LABELS[resource]}
          <input
            required
            autocomplete="off"
            spellcheck={false}
            pattern={serviceRole?.needsExactNames ? '[^*]+' : '.+'}
            value={texts[resource]}
            onInput={({ currentTarget }) => setTyped({ ...typed, [resource]: currentTarget.value })}
          />
          <small class="hint">
            Separate names with commas.{' '}
            {serviceRole?.needsExactNames ? (
              'This role needs exact names.'
            ) : (
              <>
                A trailing <code>*</code> matches a prefix, as in <code>logs.*</code>.
              </>
            )}
          </small>
        </label>
      ))}
      <LifetimeField value={lifetime} onChange={setLifetime} />
    </FormDialog>
  )
}

function grantsFor(purpose: Role, topics: string[]): Grant[] {
  const reading: Grant = { actions: ['read', 'consume'], topics, groups: ['*'] }
  const writing: Grant = { actions: ['write', 'create'], topics }
  switch (purpose) {
    case 'consume':
      return [reading]
    case 'produce':
      return [writing]
    case 'both':
      return [reading, writing]
    case 'sqs':
      return [{ ...reading, groups: topics }, writing]
    case 'monitor':
      return [{ actions: ['describe', 'monitor'], topics: ['*'], groups: ['*'], cluster: true }]
    case 'everything':
      return [...FULL_ACCESS_GRANTS]
  }
}
