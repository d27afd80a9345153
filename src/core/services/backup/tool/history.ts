// Reads the points that one location keeps. The newest manifest lists the others, so replacing it adds one point and
// drops the old ones atomically. Readers take no lock, so a missing file is damage only if its point is still kept.

import type { TopicId } from '../../../foundation/base/index.ts'
import { BackupError, type BackupToolContext, FILE_HEAD_BYTES } from './context.ts'
import { decodeManifest, type Unreadable } from './documents.ts'
import { BACKUP_MANIFEST_FILE_NAME, type Manifest, type NumberedFolder, type Point, pointFileName } from './manifest.ts'
import { totalFileBytes, userTopicIds } from './summary.ts'

const NUMBERED_FILE_NAME_PATTERN = /^[a-z]+\/\d{16}-[0-9a-f]{16}$/

/** Returns the names of the files that backups have written to a folder, highest number first. */
export async function listNumberedFiles({ files }: BackupToolContext, folder: NumberedFolder): Promise<string[]> {
  return [...(await files.list(`${folder}/`)).keys()]
    .filter((name) => NUMBERED_FILE_NAME_PATTERN.test(name))
    .sort()
    .reverse()
}

/** Returns the points of a location, newest first. */
export function pointsOf({ id, createdAt, history }: Manifest): Point[] {
  return [{ id, createdAt }, ...(history?.earlier ?? [])]
}

/** Returns how long the location keeps its points, or undefined if no run has stated that. */
export function statedKeepMs(manifest: Manifest | null): number | undefined {
  return manifest?.history?.isDefault === true ? undefined : manifest?.history?.keepMs
}

function keeps(manifest: Manifest, point: Point): boolean {
  return pointsOf(manifest).some(({ id }) => id === point.id)
}

export async function readManifest(
  context: BackupToolContext,
  name = BACKUP_MANIFEST_FILE_NAME,
): Promise<Manifest | Unreadable> {
  return decodeManifest(context, await context.files.readAll(name))
}

/** Reads the newest manifest and the head of its file. If it is unreadable, its copy in a history takes its place. */
export async function readNewestPoint(
  context: BackupToolContext,
): Promise<{ newest: Manifest | Unreadable; head: Uint8Array | null }> {
  const bytes = await context.files.readAll(BACKUP_MANIFEST_FILE_NAME)
  const manifest = decodeManifest(context, bytes)
  const copy = typeof manifest === 'string' ? await findManifestCopy(context) : null
  return { newest: copy ?? manifest, head: bytes?.slice(0, FILE_HEAD_BYTES) ?? null }
}

async function findManifestCopy(context: BackupToolContext): Promise<Manifest | null> {
  // A first run writes its copy before its point, so this order never finds only the point.
  const points = await listNumberedFiles(context, 'points')
  let newest: Manifest | null = null
  for (const name of await listNumberedFiles(context, 'manifests')) {
    const copy = await readManifest(context, name)
    if (typeof copy === 'string') continue
    // A run that was killed leaves a copy with the same number as that of the next run.
    if (newest === null || (copy.sequence === newest.sequence && copy.createdAt > newest.createdAt)) newest = copy
  }
  if (newest !== null) return newest
  // Without an index, each point is a whole manifest. A wrong clock can have given an earlier one the latest time.
  for (const name of points) {
    const point = await readManifest(context, name)
    if (typeof point === 'string') continue
    if (point.sequence !== undefined)
      throw new BackupError(
        `${BACKUP_MANIFEST_FILE_NAME} in ${context.files.location} and its copy in manifests/ are both missing or ` +
          'corrupt. Put one of them back, or back up to a new location',
        'damaged',
      )
    if (newest === null || keeps(point, newest)) newest = point
  }
  return newest
}

/** Whether a later backup has dropped the point, and may therefore have deleted its files. */
export async function isPointDropped(context: BackupToolContext, point: Point): Promise<boolean> {
  const newest = await readManifest(context)
  return typeof newest !== 'string' && !keeps(newest, point)
}

/** Reads each point, newest first, and skips those that were dropped meanwhile. A text describes a damaged manifest. */
export async function* readPoints(context: BackupToolContext, newest: Manifest): AsyncGenerator<Manifest | string> {
  for (const point of pointsOf(newest)) {
    const manifest = await readPoint(context, newest, point)
    if (typeof manifest !== 'string' || !(await isPointDropped(context, point))) yield manifest
  }
}

/** Reads the manifest of a point. Returns a description of the problem if it is missing or corrupt. */
export async function readPoint(
  context: BackupToolContext,
  newest: Manifest,
  point: Point,
): Promise<Manifest | string> {
  return point.id === newest.id ? newest : readPointFile(context, newest, point)
}

export async function readPointFile(
  context: BackupToolContext,
  newest: Manifest,
  point: Point,
): Promise<Manifest | string> {
  const manifest = decodeManifest(context, await context.files.readAll(pointFileName(point)), newest)
  return typeof manifest === 'string' ? `${pointFileName(point)} is ${manifest}` : manifest
}

/** Finds the point with an id, or the newest one that was created at or before a time. */
export function findPoint({ files, formatTime }: BackupToolContext, newest: Manifest, wanted: string | number): Point {
  const isTime = typeof wanted === 'number'
  const point = pointsOf(newest)
    .sort((a, b) => b.createdAt - a.createdAt)
    .find(({ id, createdAt }) => (isTime ? createdAt <= wanted : id === wanted))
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
  for await (const manifest of readPoints(context, newest)) {
    if (typeof manifest === 'string') damaged.push(manifest)
    else
      points.unshift({
        id: manifest.id,
        createdAt: context.formatTime(manifest.createdAt),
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

/** Returns the names of the topics whose last copy is in a point that `next` drops. */
export async function findDroppedTopics(
  context: BackupToolContext,
  previous: Manifest,
  next: Manifest,
): Promise<string[]> {
  const kept = new Set(pointsOf(next).map(({ id }) => id))
  // A topic id never returns, so the oldest kept point has every expired point's topic that any kept point has. A point
  // that is dropped before it expires has no topic that the next one lacks.
  const points = pointsOf(previous)
  const oldestKeptAt = points.findIndex(({ id }) => id === next.history?.earlier.at(-1)?.id)
  const seen = userTopicIds(next)
  const dropped: string[] = []
  for (const point of oldestKeptAt < 0 ? points.filter(({ id }) => !kept.has(id)) : points.slice(oldestKeptAt)) {
    const manifest = await readPoint(context, previous, point)
    const names = typeof manifest === 'string' ? [] : takeUnseenTopics(manifest, seen)
    if (!kept.has(point.id)) dropped.push(...names)
  }
  return dropped
}
