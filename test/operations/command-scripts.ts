/**
 * Shell commands whose results must stay those of the previous release. Each line begins with the exit codes that it gives on the tested
 * brokers, so that a script cannot pass by failing twice. `1>0` is a change that the changelog announces: where the release
 * exits with 1, today's command must exit with 0. A line that ends with `&` runs beside the following ones.
 * `command-runs.ts` provides the variables and the client files.
 */
const lines = (text: TemplateStringsArray) => text.raw[0]!.trim().split(/\n+/)

export const topics = lines`
0 tidelog topic create tides --partitions 3 --config retention.ms=86400000
1 tidelog topic create tides
0 tidelog topic create tides --if-not-exists
1 tidelog topic create 'a b'
1 tidelog topic create wide --replication-factor 3
1 tidelog topic create odd --config retention.ms=soon
0 printf 'a:1\nb:2\nc:3\nd:\ne:5\n' | tidelog produce tides -K : -Z -H h=1 -H h=2
0 tidelog topic ls
0 tidelog topic ls -o json --brokers $NOBODY,$BROKER
0 tidelog topic info tides -o json
5 tidelog topic info tide
0 tidelog topic config tides --add-config segment.ms=3600000 --delete-config retention.ms --partitions 4
0 tidelog topic config tides -o json
1 tidelog topic config tides --add-config cleanup.policy=never
1 tidelog topic config tides --partitions 2
1 tidelog topic config tides --replication-factor 2
0 tidelog topic trim tides --before end -p 2 --yes -o json
0 tidelog topic info tides
5 tidelog topic rm tides nothing --yes
0 tidelog topic rm tides nothing --if-exists --yes -o json
1 tidelog acl ls
0 tidelog user ls
0 tidelog bench --records 1000 --batch-records 100 --duration 300ms -o json
1 tidelog bench producer --replication-factor 3
`

export const records = lines`
5 tidelog produce log -v 1
0 tidelog topic create log --partitions 2 --config max.message.bytes=2000
0 tidelog produce log -p 0 -v 'n{{.Count}}' --count 3 -z gzip
0 tidelog produce log -p 0 -v one -k k --acks 1 -z snappy
0 tidelog produce log -p 0 -v zero --acks 0 -z lz4
0 printf '\xff\r\n\n' | tidelog produce log -p 0 --raw -z zstd
0 echo '{"key":"","value":null,"headers":[{"key":"h","value":null},{"key":"h","value":"ü"}]}' | tidelog produce log -p 0 --input json
5 tidelog produce log -p 2 -v 1
1 tidelog produce log -p 1 -v '{{Random 3000 3000}}'
1 tidelog produce log -p 1 -v '{{Random 3000 3000}}' --acks 1
0 tidelog produce new --create -v 1
0 tidelog consume log --output json
0 tidelog consume log -p 0 -o -5 -n 2 --isolation committed -f '%t %p %o %k %K %s %S %h\n'
0 tidelog consume log -o @-1h --output name
0 tidelog consume log -p 0 -o 99
5 tidelog consume nothing
0 tidelog consume log -g readers -n 2
0 tidelog group info readers -o json
0 tidelog consume log -g readers -f '%o\n'
0 tidelog group ls -o json
5 tidelog group info nobody
0 tidelog group seek readers --shift-by -2 --yes -o json
0 tidelog consume log -g readers --follow -n 3 -f '%o\n' &
0 until tidelog group info readers -o json | tr -d ' \n' | grep '"Stable".*"lag":0}$'; do sleep 1; done
1 tidelog group seek readers --to-earliest --yes
1 tidelog group rm readers --yes
0 tidelog produce log -p 0 -v last
0 until tidelog group ls | grep Empty; do sleep 1; done
0 tidelog group info readers
0,1 tidelog group config gone --add-config consumer.session.timeout.ms=50000
1 tidelog group config gone --add-config consumer.session.timeout.ms=1
0,3 tidelog group prune --yes -o json
0 tidelog group rm readers --yes -o json
5 tidelog group rm readers --yes
4 tidelog produce __consumer_offsets -v 1
0 tidelog group seek both --topic log --to-latest --yes
0 tidelog consume log -g both --follow -n 1 &
0 $RELEASED consume log -g both --follow -n 1 &
0 until tidelog group info both | grep 'Stable.* 2 members'; do sleep 1; done
0 tidelog produce log -p 0 -v shared
0 tidelog produce log -p 1 -v shared
`

export const access = lines`
0 tidelog topic create secret --partitions 1
0,1 echo "$PASSWORD" | tidelog user add 'cn=ada,o=tide'
5 echo "$PASSWORD" | tidelog user password nobody
0 tidelog user ls -o json | tr -d , | sort
0 tidelog apply cluster.yaml --allow less-access -o json
0 sed "/^topics/d; s/1048576/2048/" cluster.yaml | tidelog apply -
0 echo 'users: [{ name: shop, passwordEnv: PASSWORD }]' | tidelog apply -
0 tidelog produce shown -v 1
0 tidelog acl add cn=ada,o=tide describe --topic shown --group shown
0 tidelog acl ls | sort
0 tidelog topic ls --client-config scram-256
0 tidelog topic ls --client-config oauth
0 tidelog produce orders -v 1 --client-config scram-512
0 tidelog consume orders -g shop-1 --client-config scram-512
4 tidelog topic create mine --client-config scram-512
5 tidelog topic info secret --client-config scram-512
4 tidelog topic info shown --client-config scram-512
4 tidelog topic config shown --add-config retention.ms=1 --client-config scram-512
4 tidelog topic config shown --partitions 2 --client-config scram-512
4 tidelog topic trim shown --before end --yes --client-config scram-512
4 tidelog topic rm shown --yes --client-config scram-512
4 tidelog produce shown -v 1 --client-config scram-512
4 tidelog consume shown --client-config scram-512
4 tidelog consume orders -g other --client-config scram-512
4 tidelog group info other --client-config scram-512
4 tidelog group seek shown --topic orders --to-earliest --yes --client-config scram-512
4 tidelog group rm shop-1 --yes --client-config scram-512
4 tidelog acl ls --client-config scram-512
4 tidelog acl add cn=ada,o=tide all --cluster --client-config scram-512
4 tidelog user ls --client-config scram-512
4,6 tidelog apply cluster.yaml --client-config scram-512
4 tidelog bench producer --topic shown --records 10 --client-config scram-512
0 tidelog acl rm --topic shown --yes -o json
0 echo high-water | tidelog user password cn=ada,o=tide
0 tidelog user rm cn=ada,o=tide --yes 2>&1 | sort
5 tidelog user rm nobody --yes
`

export const logins = lines`
4 tidelog topic ls --client-config wrong-scram
4 tidelog topic ls --client-config wrong-plain
4 tidelog topic ls --client-config wrong-token
4 tidelog topic ls --client-config untrusted
3 tidelog topic ls --client-config no-login
3 tidelog topic ls --client-config no-tls
3 tidelog topic ls --client-config plaintext
3 tidelog topic ls --brokers $TARGET
4 tidelog topic ls --brokers $TARGET --client-config no-tls
4 tidelog link ls --client-config wrong-scram
3 tidelog link ls --client-config untrusted
3 tidelog link ls --client-config plaintext
4 tidelog cluster drain 1 --client-config wrong-plain
3 tidelog cluster drain 1 --client-config no-login
`

export const links = lines`
0 tidelog topic create bills --partitions 1
0 tidelog produce bills -v 'n{{.Count}}' --count 5 -z gzip
0 tidelog consume bills -g billing -n 2
0 tidelog acl add billing read --topic bills
0 tidelog link acls $LINK --yes -o json
0 tidelog link copy $LINK --topics bills >/dev/null &
0 until tidelog group info billing $AT_TARGET 2>/dev/null; do sleep 1; done
0 tidelog link verify $LINK --topics bills
5 tidelog link verify $LINK --topics typo
1 tidelog produce bills -v 1 $AT_TARGET
0 tidelog link promote $LINK --topics bills
0 tidelog link ls $AT_TARGET -o json
0 tidelog consume bills -g billing $AT_TARGET
3 tidelog link verify $AT_TARGET --topics bills --from $BROKER --from-config wrong-scram --timeout 1s
3 tidelog link verify $AT_TARGET --topics bills --from $NOBODY --timeout 1s
`

export const outages = lines`
3 tidelog topic ls --brokers $SILENT &
3 tidelog link ls --brokers $SILENT &
3 tidelog topic ls --brokers $SILENT --client-config plain &
3 tidelog topic ls --brokers $NOBODY
3 tidelog topic ls --brokers $HTTP
3 tidelog produce tides -v 1 --brokers $NOBODY
3 tidelog link ls --brokers $NOBODY
0 tidelog cluster health -o json
3 tidelog cluster recover --brokers $NOBODY
3 tidelog apply cluster.yaml --brokers $NOBODY --wait 1s
0 tidelog link ls --brokers $NOBODY,$BROKER
5 tidelog cluster drain 7
0 tidelog topic ls --brokers $SILENT,$BROKER
`

export const basics = lines`
0 tidelog topic create tides --partitions 1
0 tidelog topic config tides --add-config retention.ms=86400000
0 tidelog produce tides -v 'n{{.Count}}' --count 3
0 tidelog consume tides -g readers -n 2
0 tidelog consume tides --output json
0 tidelog topic info tides -o json
0 tidelog group ls -o json
0 tidelog group seek readers --to-earliest --yes
0 tidelog group info readers -o json
0 tidelog user ls
0 tidelog link ls
0 tidelog topic rm tides --yes
`
