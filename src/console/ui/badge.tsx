/** Small status indicators: badges, node chips in each node's colour, and meters. */
import type { ComponentChildren } from 'preact'
import { unknown } from '../core/format.ts'
import { classes } from './text.tsx'

export type Tone = 'neutral' | 'info' | 'good' | 'warning' | 'bad'

export interface BadgeProps {
  readonly tone?: Tone
  readonly dot?: boolean
  readonly title?: string | undefined
  readonly children: ComponentChildren
}

export function Badge({ tone = 'neutral', dot = false, title, children }: BadgeProps) {
  return (
    <span class={classes('badge', `tone-${tone}`, dot && 'dotted')} title={title}>
      {children}
    </span>
  )
}

const nodeColors = 8

/** A node's CSS colour. Text on it should use `var(--on-node)`. Colours repeat, so the node id must be shown too. */
export const nodeColor = (id: number): string => `var(--node-${((id + nodeColors - 1) % nodeColors) + 1})`

/** A node id on the node's colour. It is drawn hollow for a node that is down or behind. */
export function NodeChip({ id, hollow = false }: { readonly id: number | null; readonly hollow?: boolean }) {
  if (id === null || id < 0) return <span class="muted">{unknown}</span>
  return (
    <span class={classes('node-chip', hollow && 'hollow')} style={{ '--color': nodeColor(id) }} title={`Node ${id}`}>
      <span class="sr-only">node </span>
      {id}
    </span>
  )
}

export interface MeterProps {
  /** From 0 to 1. */
  readonly value: number
  /** A text description of the meter, including its numbers. */
  readonly label: string
  readonly tone?: Tone
}

export function Meter({ value, label, tone = 'info' }: MeterProps) {
  return (
    <span class={`meter tone-${tone}`} role="img" aria-label={label} title={label}>
      <span style={{ width: `${Math.min(Math.max(value || 0, 0), 1) * 100}%` }} />
    </span>
  )
}
