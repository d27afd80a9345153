// Shows what a change would do to those who use a topic, from a dry run of its request.

import { useEffect, useState } from 'preact/hooks'
import type { Effect } from '../../../../../openapi/client/types.gen.ts'
import { ApiError, queryJson } from '../api/request.ts'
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

const NUMBERS = /\d[\d,]*/g

function hasDoubled(shown: Effect | undefined, latest: Effect): boolean {
  if (shown === undefined) return true
  const [before, after] = [shown, latest].map(({ message }) =>
    Array.from(message.matchAll(NUMBERS), ([digits]) => Number(digits.replaceAll(',', ''))),
  )
  return after.some((count, index) => count > 2 * before[index])
}

/** The deletion itself reports a refusal. After any other error, its effects are unknown. */
function ignoreRefusal(error: unknown): Effect[] {
  const { status = 0 } = error instanceof ApiError ? error.problem : {}
  if (status >= 400 && status < 500) return []
  throw error
}

interface DeletionEffects {
  /** Null until every dry run has ended. */
  readonly effects: readonly Effect[] | null
  /** Repeats the dry runs, and resolves to true if they find an effect that was not shown, or that has doubled. */
  readonly recheck: () => Promise<boolean>
}

/** Lists who is affected by deletions, for a dialog that asks anyway. */
export function useDeletionEffects(paths: readonly string[]): DeletionEffects {
  const [found, setFound] = useState<ReadonlyMap<string, Effect> | null>(null)
  const isOpen = useIsDialogOpen()
  const plan = async (): Promise<Map<string, Effect>> => {
    const planned = new Map<string, Effect>()
    for (const path of paths) {
      if (!isOpen()) break
      for (const effect of await findEffectsToAccept(['DELETE', path]).catch(ignoreRefusal)) {
        const { kind, code, isImplied, subject, message } = effect
        // The counts in a message change all the time on a busy topic, so they do not identify an effect.
        const id = JSON.stringify([path, code, subject, message.replaceAll(NUMBERS, '')])
        if (kind !== 'note' && (!isImplied || subject.name !== undefined)) planned.set(id, effect)
      }
    }
    return planned
  }
  useEffect(() => void plan().then(setFound, () => setFound(new Map())), [paths.join()])
  const recheck = async (): Promise<boolean> => {
    const latest = await plan()
    const hasNew = [...latest].some(([id, effect]) => hasDoubled(found?.get(id), effect))
    if (hasNew) setFound(latest)
    return hasNew
  }
  return { effects: found && [...found.values()], recheck }
}
