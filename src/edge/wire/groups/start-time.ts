// The `startAt` field of a join, over HTTP and over a WebSocket.

import { FEATURE_LEVELS, hasFeature } from '../../../core/cluster/metadata/index.ts'
import { parseTimeParam } from '../position.ts'
import { Problem } from '../problems/problem.ts'
import { TimeTextSchema } from '../schemas/text-patterns.ts'

export const GroupStartTimeSchema = TimeTextSchema.optional().describe(
  'Time at which the group starts in each topic that is new to it, such as `@-24h` or `@2026-12-24T08:00:00Z`. It ' +
    'has no effect on a topic in which the group has offsets or another member. A future time starts at the end.',
)

/** Returns the field of the join command. A coordinator of an earlier version would not know it. */
export function parseGroupStartTime(
  text: string | undefined,
  broker: { readonly image: { readonly featureLevel: number }; nowMs(): number },
): { startAtMs?: number } | Problem {
  if (text === undefined) return {}
  const [{ featureLevel }, needed] = [broker.image, FEATURE_LEVELS.joinAtTime]
  if (!hasFeature(featureLevel, 'joinAtTime')) {
    const detail = `Starting a group at a time requires feature level ${needed}, but the cluster is at level ${featureLevel}.`
    return new Problem('unsupported', `${detail} Run \`naru cluster upgrade\`.`, { featureLevel, needed })
  }
  const ms = parseTimeParam(text.replace(/^@/, ''), broker.nowMs(), 'startAt')
  return ms instanceof Problem ? ms : { startAtMs: Math.max(0, Math.floor(ms)) }
}
