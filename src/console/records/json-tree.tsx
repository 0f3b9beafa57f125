/** Shows JSON as a collapsible tree. It starts expanded as far as fits a screen, and renders the rest on demand. */
import { useMemo, useState } from 'preact/hooks'
import { count, plural } from '../core/format.ts'
import { visible } from '../core/visible-text.ts'
import { Icon } from '../ui/icon.tsx'
import { Text } from '../ui/text.tsx'
import type { JsonMember, JsonNode } from './json.ts'

const membersAtOnce = 100
const openLinesMax = 60
const stringCharsMax = 2_000

export function JsonTree({ root, highlight }: { readonly root: JsonNode; readonly highlight: string | undefined }) {
  const opened = useMemo(() => openedAtFirst(root), [root])
  return (
    <div class="json mono">
      <Member name={null} node={root} opened={opened} highlight={highlight} />
    </div>
  )
}

/** Chooses the initially expanded nodes breadth-first, so that the outer structure shows before the details. */
function openedAtFirst(root: JsonNode): ReadonlySet<JsonNode> {
  const opened = new Set<JsonNode>()
  let lines = 0
  for (let next = 0, all = [root]; next < all.length; next++) {
    const node = all[next] as JsonNode
    if (!('members' in node) || (node !== root && lines + node.members.length > openLinesMax)) continue
    opened.add(node)
    lines += node.members.length + 1
    all.push(...node.members.slice(0, membersAtOnce).map(member => member.node))
  }
  return opened
}

interface MemberProps extends JsonMember {
  readonly opened: ReadonlySet<JsonNode>
  readonly highlight: string | undefined
}

function Member({ name, node, opened, highlight }: MemberProps) {
  const [isOpen, setOpen] = useState(opened.has(node))
  const [shown, setShown] = useState(membersAtOnce)
  const label = name !== null && (
    <>
      <span class="json-name">
        <Text value={name} max={200} highlight={highlight} />
      </span>
      <span class="muted">: </span>
    </>
  )
  if (!('members' in node)) {
    const quote = node.type === 'string' && '"'
    return (
      <div class="json-line">
        {label}
        <span class={`json-${node.type}`}>
          {quote}
          <Text value={node.text} max={stringCharsMax} highlight={highlight} />
          {quote}
        </span>
      </div>
    )
  }
  const { members } = node
  const [begin, end, unit] = node.type === 'object' ? ['{', '}', 'field'] : ['[', ']', 'item']
  const size = plural(members.length, unit)
  const isExpanded = isOpen && members.length > 0
  return (
    <div>
      <div class="json-line">
        {members.length > 0 && (
          <button
            type="button"
            class="json-fold"
            aria-expanded={isOpen}
            aria-label={name === null ? size : `${visible(name.slice(0, 200))}: ${size}`}
            onClick={() => setOpen(!isOpen)}
          >
            <Icon name={isOpen ? 'down' : 'right'} />
          </button>
        )}
        {label}
        <span class="muted">{isExpanded ? begin : members.length === 0 ? begin + end : `${begin} ${size} ${end}`}</span>
      </div>
      {isExpanded && (
        <>
          <div class="json-members">
            {members.slice(0, shown).map((member, index) => (
              <Member key={index} {...member} opened={opened} highlight={highlight} />
            ))}
            {members.length > shown && (
              <button type="button" class="json-line link" onClick={() => setShown(shown * 4)}>
                {count(members.length - shown)} more…
              </button>
            )}
          </div>
          <div class="json-line muted">{end}</div>
        </>
      )}
    </div>
  )
}
