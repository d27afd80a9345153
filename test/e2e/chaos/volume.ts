// A dedicated file system for the data of one broker, used to simulate a full disk and a power loss. A power loss
// discards writes that have not reached the device, whereas `kill -9` leaves them in the page cache. Requires root and
// loop devices.

import { mkdirSync, rmSync, statfsSync, truncateSync, writeFileSync } from 'node:fs'

const COMMAND_TIMEOUT_MS = 60_000

export class LoopbackVolume {
  readonly folder: string
  #image: string
  #images = 0
  #mounting: Promise<boolean> = Promise.resolve(false)
  #isOver = false

  /**
   * Creates `folder` and mounts a new image file on it. The image is stored next to the folder. Returns null if the
   * host cannot mount it.
   */
  static async make(folder: string, bytes: number): Promise<LoopbackVolume | null> {
    const volume = new LoopbackVolume(folder)
    mkdirSync(folder)
    writeFileSync(volume.#image, '')
    truncateSync(volume.#image, bytes)
    const isMade = await runCommand('mkfs.ext4', '-q', '-F', '-m', '0', volume.#image)
    if (isMade && (await volume.#mount())) return volume
    rmSync(volume.#image)
    return null
  }

  private constructor(folder: string) {
    this.folder = folder
    this.#image = `${folder}.0.img`
  }

  /** Fills the volume until only `leaveBytes` are free. */
  async fill(leaveBytes: number): Promise<void> {
    const { bavail, bsize } = statfsSync(this.folder)
    await runCommand('fallocate', '-l', String(Math.max(bsize, bavail * bsize - leaveBytes)), this.#ballast)
  }

  free(): void {
    rmSync(this.#ballast, { force: true })
  }

  /** Copies the current contents of the device and returns the path of the copy. All writers must be paused. */
  async picture(): Promise<string> {
    const path = `${this.folder}.${++this.#images}.img`
    if (!(await runCommand('cp', '--sparse=always', this.#image, path)))
      throw new Error(`${this.#image} cannot be copied`)
    return path
  }

  /**
   * Remounts the volume from a snapshot, which discards all later writes. No process may have a file open on the
   * volume.
   */
  async restore(picture: string): Promise<void> {
    await runCommand('umount', this.folder)
    rmSync(this.#image)
    this.#image = picture
    if (!(await this.#mount())) throw new Error(`${picture} cannot be mounted`)
  }

  /** Unmounts the volume and prevents further mounts. The data remains in the image file. */
  async end(): Promise<void> {
    this.#isOver = true
    if (!(await this.#mounting)) return
    // A fault that is still in progress may have a file open, so fall back to a lazy unmount.
    if (!(await runCommand('umount', this.folder))) await runCommand('umount', '--lazy', this.folder)
  }

  #mount(): Promise<boolean> {
    if (this.#isOver) return Promise.resolve(false)
    return (this.#mounting = runCommand('mount', '-o', 'loop', this.#image, this.folder))
  }

  get #ballast(): string {
    return `${this.folder}/ballast`
  }
}

async function runCommand(...command: string[]): Promise<boolean> {
  try {
    return (await Bun.spawn(command, { stdout: 'ignore', stderr: 'ignore', timeout: COMMAND_TIMEOUT_MS }).exited) === 0
  } catch {
    return false
  }
}
