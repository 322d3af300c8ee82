// Clients, topics and permissions. Only the setup and the checks run as a superuser; the measured clients are subject to ACLs.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

const (
	nodesCount = 3
	user       = "application"
	password   = "benchmark"
	// The user's ACLs cover the names with this prefix.
	namePrefix = "load."
	// Each has four ACLs, which makes about 1,000.
	otherTeams       = 248
	topicsPerRequest = 25
	pollInterval     = 50 * time.Millisecond
)

func (r *run) commonOptions() []kgo.Opt {
	patience := time.Duration(r.WaitSeconds) * time.Second
	return []kgo.Opt{
		kgo.DisableClientMetrics(),
		kgo.DialTimeout(patience),
		kgo.RequestTimeoutOverhead(patience),
		kgo.RetryTimeout(patience),
		kgo.MetadataMinAge(250 * time.Millisecond),
		kgo.UnknownTopicRetries(-1),
		kgo.FetchMaxWait(500 * time.Millisecond), // as in the Java client
		kgo.ProducerBatchCompression(kgo.Lz4Compression()),
		kgo.ProducerLinger(5 * time.Millisecond),
		kgo.MaxBufferedRecords(1 << 20), // A step limits its own backlog.
	}
}

func (r *run) userOptions(options ...kgo.Opt) []kgo.Opt {
	listener := []kgo.Opt{kgo.SeedBrokers(r.SaslPlaintext)}
	if r.useTLS {
		authority, err := os.ReadFile(r.Authority)
		r.require(err)
		// Both products support X25519, so their handshakes do the same work.
		config := &tls.Config{RootCAs: x509.NewCertPool(), CurvePreferences: []tls.CurveID{tls.X25519}}
		config.RootCAs.AppendCertsFromPEM(authority)
		listener = []kgo.Opt{kgo.SeedBrokers(r.SaslSsl), kgo.DialTLSConfig(config)}
	}
	credentials := kgo.SASL(scram.Auth{User: user, Pass: password}.AsSha256Mechanism())
	return slices.Concat(r.commonOptions(), listener, []kgo.Opt{credentials}, options)
}

// connect returns a client of the user, which is closed at the end.
func (r *run) connect(options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(r.userOptions(options...)...)
	r.require(err)
	r.closeAtEnd(client)
	return client
}

func (r *run) closeAtEnd(client *kgo.Client) {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	r.clients = append(r.clients, client)
}

func (r *run) connectSuperuser() *kgo.Client {
	client, err := kgo.NewClient(append(r.commonOptions(), kgo.SeedBrokers(r.Plaintext))...)
	r.require(err)
	return client
}

func (r *run) connectAdmin() {
	r.admin = kadm.NewClient(r.connectSuperuser())
	r.admin.SetTimeoutMillis(int32(r.WaitSeconds * 1000))
	r.waitFor("three brokers", pollInterval, func() bool {
		brokers, err := r.admin.ListBrokers(background)
		return err == nil && len(brokers) == nodesCount
	})
}

func (r *run) name(kind string, index int) string {
	return fmt.Sprintf("%s%s-%s-%d", namePrefix, r.Name, kind, index)
}

// createTopics creates topics that are deleted at the end.
func (r *run) createTopics(kind string, count, partitions int, configs map[string]*string) []string {
	var topics []string
	for index := range count {
		topics = append(topics, r.name(kind, index))
	}
	r.deleteAtEnd(topics)
	r.ensureTopics(topics, partitions, configs)
	return topics
}

func (r *run) deleteAtEnd(topics []string) {
	r.atEnd(func(ctx context.Context) error {
		_, err := r.admin.DeleteTopics(ctx, topics...)
		return err
	})
}

func (r *run) ensureTopics(topics []string, partitions int, configs map[string]*string) {
	for chunk := range slices.Chunk(topics, topicsPerRequest) {
		responses, err := r.admin.CreateTopics(background, int32(partitions), nodesCount, configs, chunk...)
		r.require(err)
		for _, response := range responses {
			if !errors.Is(response.Err, kerr.TopicAlreadyExists) {
				r.require(response.Err)
			}
		}
		r.waitFor("the leaders of new topics", pollInterval, func() bool {
			offsets, err := r.admin.ListEndOffsets(background, chunk...)
			return err == nil && offsets.Error() == nil && len(offsets) == len(chunk)
		})
	}
}

// A roster counts the group members that have no partitions yet.
type roster struct{ unassigned atomic.Int64 }

// member returns the options of one more member of a consumer group.
func (members *roster) member(group string, topics []string, options ...kgo.Opt) []kgo.Opt {
	var isAssigned atomic.Bool
	members.unassigned.Add(1)
	onAssigned := func(_ context.Context, _ *kgo.Client, partitions map[string][]int32) {
		if len(partitions) > 0 && !isAssigned.Swap(true) {
			members.unassigned.Add(-1)
		}
	}
	joining := []kgo.Opt{kgo.ConsumerGroup(group), kgo.ConsumeTopics(topics...), kgo.HeartbeatInterval(time.Second)}
	return slices.Concat(joining, []kgo.Opt{kgo.OnPartitionsAssigned(onAssigned)}, options)
}

func (r *run) waitForAssignments(members *roster) {
	r.waitFor("the assignments of the groups", pollInterval, func() bool { return members.unassigned.Load() == 0 })
}

// access is not measured. It creates the user and the ACLs, and waits until every broker enforces them.
func (r *run) access() workload {
	credential := kadm.UpsertSCRAM{User: user, Mechanism: kadm.ScramSha256, Iterations: 4096, Password: password}
	altered, err := r.admin.AlterUserSCRAMs(background, nil, []kadm.UpsertSCRAM{credential})
	r.require(err)
	r.require(altered.Error())
	prefixes := []string{namePrefix}
	for team := range otherTeams {
		prefixes = append(prefixes, fmt.Sprintf("team-%d.", team))
	}
	prefixed := func() *kadm.ACLBuilder { return kadm.NewACLs().ResourcePatternType(kadm.ACLPatternPrefixed) }
	r.allow(prefixed().Topics(prefixes...).Groups(prefixes...).Operations(kadm.OpRead, kadm.OpWrite))
	r.allow(prefixed().Topics(namePrefix).Operations(kadm.OpDescribeConfigs))
	r.allow(prefixed().TransactionalIDs(namePrefix).Operations(kadm.OpWrite))
	// This is the last ACL, so a broker that has it has them all.
	r.allow(kadm.NewACLs().ResourcePatternType(kadm.ACLPatternLiteral).Clusters().Operations(kadm.OpDescribe))
	client := r.connect()
	for nodeID := 1; nodeID <= nodesCount; nodeID++ {
		r.waitFor("a broker to enforce the ACLs", pollInterval, func() bool { return enforcesACLs(client.Broker(nodeID)) })
	}
	return workload{}
}

func (r *run) allow(acls *kadm.ACLBuilder) {
	results, err := r.admin.CreateACLs(background, acls.Allow("User:"+user))
	r.require(err)
	for _, result := range results {
		r.require(result.Err)
	}
}

func enforcesACLs(broker *kgo.Broker) bool {
	allowed, err := kmsg.NewPtrDescribeLogDirsRequest().RequestWith(background, broker)
	if err != nil || allowed.ErrorCode != 0 {
		return false
	}
	request := kmsg.NewPtrMetadataRequest()
	request.Topics = []kmsg.MetadataRequestTopic{{Topic: kmsg.StringPtr("forbidden")}}
	denied, err := request.RequestWith(background, broker)
	return err == nil && denied.Topics[0].ErrorCode == kerr.TopicAuthorizationFailed.Code
}

// useTLSAndQuotas moves later clients to the TLS listener, and sets quotas that the brokers must track but that no load reaches.
func (r *run) useTLSAndQuotas() {
	r.useTLS = true
	alter := func(ctx context.Context, remove bool) error {
		entry := kadm.AlterClientQuotaEntry{
			Entity: kadm.ClientQuotaEntity{{Type: "user", Name: kmsg.StringPtr(user)}},
			Ops: []kadm.AlterClientQuotaOp{
				{Key: "producer_byte_rate", Value: 1e9, Remove: remove},
				{Key: "consumer_byte_rate", Value: 1e9, Remove: remove},
				{Key: "request_percentage", Value: 10_000, Remove: remove},
			},
		}
		results, err := r.admin.AlterClientQuotas(ctx, []kadm.AlterClientQuotaEntry{entry})
		if err != nil {
			return err
		}
		return results[0].Err
	}
	r.atEnd(func(ctx context.Context) error { return alter(ctx, true) })
	r.require(alter(background, false))
}
