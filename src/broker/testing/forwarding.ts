/** A base class for wrappers in tests: the wrapped object supplies every member that the wrapper does not define or a test has not assigned. */

export function forwarding<T extends object>(): new (real: T) => T & { real: T } {
  function Forwarding(this: { real: T }, real: T) {
    this.real = real
  }
  Forwarding.prototype = new Proxy(
    {},
    {
      get(_target, key, { real }: { readonly real: T }) {
        const member = Reflect.get(real, key)
        return typeof member === 'function' ? member.bind(real) : member
      },
    },
  )
  return Forwarding as never
}
