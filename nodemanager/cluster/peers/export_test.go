package peers

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/system/channel"
)

func ChannelOf(l *kernel.Link) *channel.Channel { return transportOf(l).channel }

func RefusalOf(l *kernel.Link) error { return transportOf(l).refused }

func (ls *Links) NoteReachability(l *kernel.Link, err error) { ls.noteReachability(l, err) }

// Reading reports whether the follower is reading the records of jobs.
func (jf *JobFollower) Reading() bool { return jf.reading }

func (sp *Shipper) Offer(j *kernel.Job, q *mobulav1.OfferCode) (string, error) { return sp.offer(j, q) }
