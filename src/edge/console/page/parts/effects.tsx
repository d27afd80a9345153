// Shows what a change would do to those who use a topic, from a dry run of its request.

import { useEffect, useState } from 'preact/hooks'
import type { Effect } from '../../../../../openapi/client/types.gen.ts'
import { queryJson } from '../api/request.ts'
import { MessageText } from './message-text.tsx'
import { useIsDialogOpen } from './dialog.tsx'

export type ChangeRequest = Parameters<typeof queryJson>

/** Resolves to nothing if a change is harmless, and otherwise to all of its effects, because notes explain the harm. */
export async function findEffectsToAccept([method, path, body]: ChangeRequest): Promise<Effect[]> {
  const { effects } = await queryJson<{ effects: Effect[] }>(method, `${path}?dryRun=true`, body)
  // Expiring keys are only a note, because job results are meant to expire. Other keys are lost.
  return effects.some(({ kind, code }) => kind !== 'note' || code === 'keys-expire') ? effects : []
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
    const planning = queryJson<{ effects: Effect[] }>('POST', `${path}?dryRun=true`)
    planning.then(
      (plan) => setEffects(plan.effects),
      () => {},
    )
  }, [path])
  return <EffectList effects={effects.filter(({ isImplied }) => !isImplied)} />
}

/** Lists who is affected by deletions, for a dialog that asks anyway. Returns null until every dry run has ended. */
export function useDeletionEffects(paths: readonly string[]): readonly Effect[] | null {
  const [effects, setEffects] = useState<readonly Effect[] | null>(null)
  const isOpen = useIsDialogOpen()
  useEffect(() => {
    const plan = async (): Promise<void> => {
      const found: Effect[] = []
      // The deletion itself reports an error.
      for (const path of paths)
        if (isOpen()) found.push(...(await findEffectsToAccept(['DELETE', path]).catch(() => [])))
      setEffects(found.filter(({ kind, isImplied, subject }) => kind !== 'note' && (!isImplied || subject.name !== undefined)))
    }
    void plan()
  }, [paths.join()])
  return effects
}
