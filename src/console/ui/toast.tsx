/** Short confirmations that disappear automatically. Errors are not shown here, but next to the action that failed. */
import { Observable, useObservable } from '../core/observable.ts'
import { Icon } from './icon.tsx'
import { Text } from './text.tsx'

const shownMs = 5_000
const toasts = new Observable<readonly { readonly id: number; readonly text: string }[]>([])
let lastId = 0

export function toast(text: string): void {
  const id = ++lastId
  toasts.set([...toasts.value.slice(-2), { id, text }])
  setTimeout(() => toasts.set(toasts.value.filter(one => one.id !== id)), shownMs)
}

export function Toasts() {
  return (
    <div class="toasts" aria-live="polite">
      {useObservable(toasts).map(({ id, text }) => (
        <div key={id} class="toast">
          <Icon name="good" />
          <Text value={text} max={300} />
        </div>
      ))}
    </div>
  )
}
