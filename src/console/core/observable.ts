/** An observable value outside the component tree, to which components can subscribe. */
import { useLayoutEffect, useState } from 'preact/hooks'

export class Observable<T> {
  #value: T
  readonly #listeners = new Set<() => void>()

  constructor(value: T) {
    this.#value = value
  }

  get value(): T {
    return this.#value
  }

  set(value: T): void {
    if (Object.is(value, this.#value)) return
    this.#value = value
    for (const listener of [...this.#listeners]) listener()
  }

  /** Returns a function that removes the listener. */
  subscribe(listener: () => void): () => void {
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }
}

export function useObservable<T>(observable: Observable<T>): T {
  const [, setSeen] = useState(() => observable.value)
  useLayoutEffect(() => {
    const update = () => setSeen(() => observable.value)
    update()
    return observable.subscribe(update)
  }, [observable])
  return observable.value
}
