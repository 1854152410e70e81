// Package groups lets the members of a group share a topic, leave, join and come back, as ../../python/groups.py says.
package groups

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"streambus/clients/records"
)

// Partitions of the topic.
const Partitions = 6

// round is the number of records that are written to each partition at a time.
const round = 50

// At is where a record was read.
type At struct {
	Partition int32
	Offset    int64
}

// Member is a consumer in a group.
type Member interface {
	// Poll answers within a moment what came.
	Poll() ([]At, error)
	// Partitions are its share.
	Partitions() []int32
	// Commit commits all that Poll answered.
	Commit() error
	// Close leaves the group.
	Close() error
}

type group struct {
	join    func() (Member, error)
	write   func(count int) error
	members []Member
	rounds  int
}

// Run tells the whole story. `join` makes a member, `write` writes this many records to each partition.
func Run(join func() (Member, error), write func(count int) error) error {
	g := &group{join: join, write: write}
	steps := []func() error{
		g.enter, g.enter, g.round, g.leave, g.round, g.enter, g.round, g.leave, g.leave, g.enter, g.round, g.leave,
	}
	if os.Getenv("CLIENT_BRIEF") != "" {
		steps = []func() error{g.enter, g.round, g.leave, g.enter, g.round, g.leave}
	}
	for _, step := range steps {
		if err := step(); err != nil {
			return fmt.Errorf("round %d: %w", g.rounds, err)
		}
	}
	return nil
}

func (g *group) enter() error {
	member, err := g.join()
	g.members = append(g.members, member)
	return err
}

func (g *group) leave() error {
	member := g.members[0]
	g.members = g.members[1:]
	return member.Close()
}

// shared says whether each member has partitions and each partition one member.
func (g *group) shared() bool {
	var all []int32
	for _, member := range g.members {
		share := member.Partitions()
		if len(share) == 0 {
			return false
		}
		all = append(all, share...)
	}
	slices.Sort(all)
	return len(all) == Partitions && len(slices.Compact(all)) == Partitions
}

// poll polls all members until they share the topic and have read `wanted`.
func (g *group) poll(wanted []At) error {
	var got []At
	for until := time.Now().Add(records.Deadline); len(got) < len(wanted) || !g.shared(); {
		if time.Now().After(until) {
			text := fmt.Sprintf("%d of %d records, members have", len(got), len(wanted))
			for _, member := range g.members {
				text += fmt.Sprint(" ", member.Partitions())
			}
			return errors.New(text)
		}
		for _, member := range g.members {
			more, err := member.Poll()
			if err != nil {
				return err
			}
			got = append(got, more...)
		}
	}
	slices.SortFunc(got, func(a, b At) int {
		return cmp.Or(cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Offset, b.Offset))
	})
	if !slices.Equal(wanted, got) {
		return fmt.Errorf("wanted records %v, got %v", wanted, got)
	}
	return nil
}

// round writes records, which must be read once, from where the group had committed.
func (g *group) round() error {
	if err := g.poll(nil); err != nil {
		return fmt.Errorf("before it: %w", err)
	}
	if err := g.write(round); err != nil {
		return err
	}
	var wanted []At
	for p := range int32(Partitions) {
		for i := range round {
			wanted = append(wanted, At{p, int64(g.rounds*round + i)})
		}
	}
	if err := g.poll(wanted); err != nil {
		return err
	}
	for _, member := range g.members {
		if err := member.Commit(); err != nil {
			return fmt.Errorf("commit: %w", err)
		}
	}
	g.rounds++
	return nil
}
