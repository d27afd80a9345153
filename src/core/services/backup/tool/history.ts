// The points that one location keeps. They share their data files. The newest manifest lists the others, so writing it
// adds one point and drops the old ones atomically. Only files that no listed point needs are ever deleted.

import type { TopicId } from '../../../foundation/base/index.ts'
import { forEachConcurrently } from './concurrency.ts'
import { BackupError, type BackupToolContext } from './context.ts'
import {
  BACKUP_DATA_FILE_NAME_PATTERN,
  BACKUP_MANIFEST_FILE_NAME,
  dataFileSizes,
  type Manifest,
  readManifest,
  writeBackupMetadataFile,
} from './manifest.ts'
import { totalFileBytes, userTopicIds } from './summary.ts'

type Point = Pick<Manifest, 'id' | 'createdAt'>

const POINT_FILE_PREFIX = 'points/'
const POINT_FILE_NAME_PATTERN = /^points\/\d{16}-[0-9a-f]{16}$/

function pointFileName({ id, createdAt }: Point): string {
  return `${POINT_FILE_PREFIX}${String(createdAt).padStart(16, '0')}-${id}`
}

/** Returns the names of the stored points, newest first. An interrupted run can leave some that no manifest lists. */
async function listPointFiles({ files }: BackupToolContext): Promise<string[]> {
  return [...(await files.list(POINT_FILE_PREFIX)).keys()]
    .filter((name) => POINT_FILE_NAME_PATTERN.test(name))
    .sort()
    .reverse()
}

/** Returns the points of a location, newest first. */
export function pointsOf({ id, createdAt, history }: Manifest): Point[] {
  return [{ id, createdAt }, ...(history?.earlier ?? [])]
}

/** Reads the newest manifest. If it is missing or corrupt, the copy in a history takes its place. */
export async function readNewestPoint(context: BackupToolContext): Promise<Manifest | 'missing' | 'corrupt'> {
  const manifest = await readManifest(context)
  if (typeof manifest === 'object') return manifest
  for (const name of await listPointFiles(context)) {
    const copy = await readManifest(context, name)
    if (typeof copy === 'object') return copy
  }
  return manifest
}

/** Reads the manifest of a point. Returns a description of the problem if it is missing or corrupt. */
export async function readPoint(
  context: BackupToolContext,
  newest: Manifest,
  point: Point,
): Promise<Manifest | string> {
  return point.id === newest.id ? newest : readPointFile(context, point)
}

export async function readPointFile(context: BackupToolContext, point: Point): Promise<Manifest | string> {
  const manifest = await readManifest(context, pointFileName(point))
  return typeof manifest === 'string' ? `${pointFileName(point)} is ${manifest}` : manifest
}

/** Finds the point with an id, or the newest one that was created at or before a time. */
export function findPoint({ files, formatTime }: BackupToolContext, newest: Manifest, wanted: string | number): Point {
  const isTime = typeof wanted === 'number'
  const point = pointsOf(newest).find(({ id, createdAt }) => (isTime ? createdAt <= wanted : id === wanted))
  if (point !== undefined) return point
  throw new BackupError(
    `${files.location} has no point ${isTime ? `at or before ${formatTime(wanted)}` : wanted}. Run naru backup list`,
  )
}

interface PointDescription {
  readonly id: string
  readonly createdAt: string
  readonly topics: number
  /** The size of the point's data files, including those that it shares. */
  readonly bytes: number
  /** The topics that no later point has. */
  readonly deletedTopics: readonly string[]
}

/** Describes the points whose manifests are intact, oldest first. */
export async function describePoints(
  context: BackupToolContext,
  newest: Manifest,
): Promise<{ points: PointDescription[]; damaged: string[] }> {
  const points: PointDescription[] = []
  const damaged: string[] = []
  const seen = userTopicIds(newest)
  for (const point of pointsOf(newest)) {
    const manifest = await readPoint(context, newest, point)
    if (typeof manifest === 'string') damaged.push(manifest)
    else
      points.unshift({
        id: point.id,
        createdAt: context.formatTime(point.createdAt),
        topics: userTopicIds(manifest).size,
        bytes: totalFileBytes(manifest),
        deletedTopics: takeUnseenTopics(manifest, seen),
      })
  }
  return { points, damaged }
}

/** Returns the names of a point's topics that are not in `seen`, and adds their ids to it. */
function takeUnseenTopics(manifest: Manifest, seen: Set<TopicId>): string[] {
  const unseen = userTopicIds(manifest).difference(seen)
  for (const id of unseen) seen.add(id)
  return manifest.topics
    .filter(({ id }) => unseen.has(id))
    .map(({ name }) => name)
    .sort()
}

/**
 * Adds the history to a new manifest. A point's period begins when the next point is created, so the first backup after
 * a long break does not drop the only copy of a deleted topic.
 */
export function withHistory(
  manifest: Manifest,
  previous: Manifest | null,
  keepMs = previous?.history?.keepMs ?? 0,
): Manifest {
  if (keepMs === 0) return manifest
  const points = previous === null ? [] : pointsOf(previous)
  const earlier = points.filter((_, i) => i === 0 || manifest.createdAt - points[i - 1].createdAt < keepMs)
  return { ...manifest, history: { keepMs, earlier } }
}

/** Returns the names of the topics whose last copy is in a point that `next` drops. */
export async function findDroppedTopics(
  context: BackupToolContext,
  previous: Manifest,
  next: Manifest,
): Promise<string[]> {
  const kept = new Set(pointsOf(next).map(({ id }) => id))
  // A topic id never returns, so the oldest kept point has every dropped point's topic that any kept point has.
  const oldestKept = next.history?.earlier.at(-1)
  const seen = userTopicIds(next)
  const dropped: string[] = []
  for (const point of pointsOf(previous).filter(({ id }) => id === oldestKept?.id || !kept.has(id))) {
    const manifest = await readPoint(context, previous, point)
    const names = typeof manifest === 'string' ? [] : takeUnseenTopics(manifest, seen)
    if (!kept.has(point.id)) dropped.push(...names)
  }
  return dropped
}

/** Stores the points that `next` lists. The previous one may be from before the history began. */
export async function writePoints(
  context: BackupToolContext,
  previous: Manifest | null,
  next: Manifest,
): Promise<void> {
  if (next.history !== undefined) {
    if (previous !== null && typeof (await readPointFile(context, previous)) === 'string')
      await writeBackupMetadataFile(context, pointFileName(previous), previous)
    await writeBackupMetadataFile(context, pointFileName(next), next)
  }
  await writeBackupMetadataFile(context, BACKUP_MANIFEST_FILE_NAME, next)
}

/** Returns the manifests of the dropped points, and then those of the `stored` data files that no point lists. */
export async function findObsoleteFiles(
  context: BackupToolContext,
  newest: Manifest,
  stored: Iterable<string>,
): Promise<[points: string[], data: string[]]> {
  const kept = new Set(pointsOf(newest).map(pointFileName))
  const unlisted = new Set([...stored].filter((name) => BACKUP_DATA_FILE_NAME_PATTERN.test(name)))
  await forEachConcurrently(pointsOf(newest), async (point) => {
    if (unlisted.size === 0) return
    const manifest = await readPoint(context, newest, point)
    if (typeof manifest === 'string') {
      context.warn(`${manifest}, so no data file is deleted until that point is dropped`)
      unlisted.clear()
    } else for (const name of dataFileSizes(manifest.partitions).keys()) unlisted.delete(name)
  })
  return [(await listPointFiles(context)).filter((name) => !kept.has(name)), [...unlisted]]
}
