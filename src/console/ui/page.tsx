/** Layout components for screens: page, tabs, cards, statistics and lists of facts. */
import type { ComponentChildren } from 'preact'
import { useEffect, useRef } from 'preact/hooks'
import { visible } from '../core/visible-text.ts'
import type { Tone } from './badge.tsx'
import { Icon } from './icon.tsx'
import { classes, Text } from './text.tsx'

export interface PageProps {
  /** The heading, and the title of the browser tab. May be user-supplied text. */
  readonly title: string
  /** A breadcrumb link to the list that this page belongs to. */
  readonly parent?: { readonly label: string; readonly href: string }
  /** Shown next to the heading. */
  readonly badges?: ComponentChildren
  readonly subtitle?: ComponentChildren
  readonly actions?: ComponentChildren
  readonly children?: ComponentChildren
}

export function Page({ title, parent, badges, subtitle, actions, children }: PageProps) {
  useTitle(parent ? `${title} · ${parent.label}` : title)
  return (
    <div class="page">
      <header class="page-head">
        <div class="page-title">
          <div class="row">
            {parent && (
              <a class="page-parent" href={parent.href}>
                {parent.label}
                <Icon name="right" />
              </a>
            )}
            <h1>
              <Text value={title} max={300} />
            </h1>
            {badges}
          </div>
          {subtitle && <div class="muted">{subtitle}</div>}
        </div>
        {actions && <div class="row">{actions}</div>}
      </header>
      {children}
    </div>
  )
}

export function useTitle(title: string): void {
  useEffect(() => {
    document.title = `${visible(title.slice(0, 300))} · tidelog`
  }, [title])
}

export interface Tab {
  readonly id: string
  readonly label: ComponentChildren
  readonly href: string
}

/** Tabs are links, so that each has a URL. */
export function Tabs(props: { readonly label: string; readonly tabs: readonly Tab[]; readonly current: string }) {
  const nav = useRef<HTMLElement>(null)
  // Scroll the current tab into view, because on a narrow screen it may be beyond the edge.
  useEffect(() => {
    const current = nav.current?.querySelector<HTMLElement>('[aria-current]')
    if (current) nav.current?.scrollTo(current.offsetLeft - nav.current.clientWidth / 2, 0)
  }, [props.current])
  return (
    <nav ref={nav} class="tabs" aria-label={props.label}>
      {props.tabs.map(({ id, label, href }) => (
        <a key={id} href={href} aria-current={id === props.current ? 'page' : undefined}>
          {label}
        </a>
      ))}
    </nav>
  )
}

export interface CardProps {
  readonly title?: ComponentChildren
  readonly subtitle?: ComponentChildren
  readonly actions?: ComponentChildren
  /** Lets the content reach the card's edges, as for a table. */
  readonly flush?: boolean
  readonly children?: ComponentChildren
}

export function Card({ title, subtitle, actions, flush = false, children }: CardProps) {
  return (
    <section class="card">
      {(title || actions) && (
        <header class="card-head">
          <div>
            {title && <h2>{title}</h2>}
            {subtitle && <div class="muted">{subtitle}</div>}
          </div>
          {actions && <div class="row">{actions}</div>}
        </header>
      )}
      <div class={classes('card-body', flush && 'flush')}>{children}</div>
    </section>
  )
}

/** Lays out `Stat` components (a label with a number) in a row. */
export function Stats({ children }: { readonly children: ComponentChildren }) {
  return <dl class="stats">{children}</dl>
}

export interface StatProps {
  readonly label: string
  readonly value: ComponentChildren
  readonly note?: ComponentChildren
  readonly tone?: Tone | undefined
}

export function Stat({ label, value, note, tone }: StatProps) {
  return (
    <div class="stat">
      <dt>{label}</dt>
      <dd class={classes('stat-value', tone && `toned tone-${tone}`)}>{value}</dd>
      {note && <dd class="stat-note">{note}</dd>}
    </div>
  )
}

/** A list of names and values, one pair per line. */
export function Facts({ facts }: { readonly facts: readonly (readonly [string, ComponentChildren])[] }) {
  return (
    <dl class="facts">
      {facts.map(([name, value]) => (
        <div key={name}>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  )
}
