/** Icons and the logo. They are decorative: the text next to them carries the meaning. */
import { type IconName, icons } from '../core/icons.ts'

export function Icon({ name }: { readonly name: IconName }) {
  return (
    <svg class="icon" viewBox="0 0 20 20" aria-hidden="true">
      <path d={icons[name]} />
    </svg>
  )
}

/** The logo: three waves, each divided into segments like a partition. */
export function Logo() {
  const wave = (y: number) => `M4 ${y}c4-4 8-4 12 0s8 4 12 0`
  return (
    <span class="logo">
      <svg viewBox="0 0 32 32" aria-hidden="true">
        <path d={wave(8.5)} stroke-dasharray="15 5 20" />
        <path d={wave(16)} stroke-dasharray="5 5 20" />
        <path d={wave(23.5)} stroke-dasharray="11 5 20" />
      </svg>
      tidelog
    </span>
  )
}
