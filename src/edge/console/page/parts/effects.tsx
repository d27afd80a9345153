// Shows what a change would do to those who use a topic, from a dry run of its request.

import { useEffect, useState } from 'preact/hooks'
import type { Effect } from '../../../../../openapi/client/types.gen.ts'
import { sendJson } from '../api/request.ts'
import { MessageText } from './message-text.tsx'

export type ChangeRequest = Parameters<typeof sendJson>

/** Resolves to the effects that the user must accept first. */
export async function findHarmfulEffects([method, path, body]: ChangeRequest): Promise<Effect[]> {
  const { effects } = await sendJson<{ effects: Effect[] }>(method, `${path}?dryRun=true`, body)
  return effects.filter(({ kind }) => kind !== 'note')
}

export function EffectList({ effects }: { effects: readonly Effect[] }) {
  return [...new Map(effects.map((effect) => [effect.message, effect])).values()].map(({ kind, message }) => (
    <div key={message} class={`notice ${kind === 'deletes' ? 'bad' : 'warn'}`} role="alert">
      <p>
        <MessageText text={message} />
      </p>
    </div>
  ))
}

/** Shows what a purge drops or leaves that its dialog does not mention. */
export function PurgeEffects({ path }: { path: string }) {
  const [effects, setEffects] = useState<readonly Effect[]>([])
  useEffect(() => {
    // The purge itself reports an error.
    const planning = sendJson<{ effects: Effect[] }>('POST', `${path}?dryRun=true`)
    planning.then(
      (plan) => setEffects(plan.effects),
      () => {},
    )
  }, [path])
  return <EffectList effects={effects.filter(({ isImplied }) => !isImplied)} />
}

/** Lists who is affected by a deletion, for a dialog that asks anyway. */
export function DeletionEffects({ path }: { path: string }) {
  const [effects, setEffects] = useState<readonly Effect[]>([])
  // The deletion itself reports an error.
  useEffect(() => void findHarmfulEffects(['DELETE', path]).then(setEffects, () => {}), [path])
  return <EffectList effects={effects.filter(({ isImplied, subject }) => !isImplied || subject.name !== undefined)} />
}
