// Types that distinguish owned from borrowed bytes. A function must own any bytes that it returns, stores or holds
// across an await. `Borrowed<T>` is a view of a buffer that its owner reuses, so it is valid only during a synchronous
// callback. An async callback could outlive the view. The callback type therefore returns `undefined`, which makes an
// async function a type error.

declare const borrowed: unique symbol

export type Borrowed<T> = T & { readonly [borrowed]: 'until the callback returns' }

/** A synchronous callback that receives borrowed bytes. It must copy any bytes that it retains. */
export type BorrowedBytesCallback<T> = (bytes: Borrowed<T>, nextOffset: number) => undefined
