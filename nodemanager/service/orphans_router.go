package service

import mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"

// orphanRouter passes the queries of peers about orphans to the components that answer them. Only clusterRoutes leads
// to it, so a program without a cluster does not link it.
type orphanRouter struct {
	*shared
	queries *queryServer
	orphans *orphanage
	search  *orphanSearch
	groups  *orphanedGroups
	names   *nameReclaimer
}

// onQuery reports whether a query is about orphans. If so, the caller must not send r.
func (or *orphanRouter) onQuery(s *session, q *mobulav1.Query, r *mobulav1.Reply) bool {
	switch call := q.GetState(); call.GetMethod() {
	case markMethod:
		or.orphans.onMark(s, call.GetRequest())
	case summaryMethod:
		or.search.onQuery(s, q, r)
	case groupUseMethod:
		r.State = or.groups.answer(call)
		or.queries.reply(s, r)
	case replaceMethod:
		or.names.onQuery(s, q, r)
	default:
		return false
	}
	return true
}
