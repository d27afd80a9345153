// A hook that tracks a user-triggered action, such as a create or delete: whether it is in progress and whether it
// failed.

import { useState } from 'preact/hooks'

export interface AsyncAction {
  readonly isBusy: boolean
  readonly error: Error | null
  /** Starts the action, unless it is already in progress. */
  readonly run: () => void
}

export function useAsyncAction(act: () => Promise<void>): AsyncAction {
  const [state, setState] = useState<{ isBusy: boolean; error: Error | null }>({ isBusy: false, error: null })
  const run = async (): Promise<void> => {
    setState({ isBusy: true, error: null })
    const error = await act().then(
      () => null,
      (thrown: Error) => thrown,
    )
    setState({ isBusy: false, error })
  }
  return { ...state, run: () => void (state.isBusy || run()) }
}
