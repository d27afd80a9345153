// Many calls that prepare a measurement, some of them at a time.

/** Calls `one` for 0 to `count` − 1, with `lanes` calls under way. */
export async function atOnce(count: number, lanes: number, one: (i: number) => Promise<unknown>): Promise<void> {
  let next = 0
  const lane = async (): Promise<void> => {
    while (next < count) await one(next++)
  }
  await Promise.all(Array.from({ length: lanes }, lane))
}
