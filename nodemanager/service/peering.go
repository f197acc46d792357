package service

import (
	"context"
	"os"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
)

// peeringMethods are the methods that run only on a node that has peers or is persistent. They are nil on an embedded
// node, so the linker leaves them, and all that only they need, out of users' programs.
type peeringMethods struct {
	openRemoteJob   func(*sessionServer, *session, *mobulav1.Hello, *os.File) error
	linkWelcomed    func(*sessionServer, *link, *mobulav1.Hello)
	openLink        func(*peerLinks, *link) *link
	pull            func(*remoteObjects, *ownership.Object, func()) bool
	forgetLocation  func(*locationTracker, *trackedValue)
	cacheValue      func(*remoteObjects, *ownership.Object)
	recordRetry     func(*lineageRecords, *task)
	recordRepeat    func(*lineageRecords, *task)
	revokeRecord    func(*lineageRecords, *job, id.Object)
	connectAll      func(*spillback, context.Context, *job)
	claimActor      func(actorClaimer, *actor)
	replaceOrphan   func(*nameReclaimer, *job, id.Actor) bool
	sendDeaths      func(*remoteActors)
	prepareDrain    func(*durableActors, context.Context)
	forward         func(*spillback, *link, *task)
	forwardExcess   func(*spillback, *scheduler.Class)
	forwardOrDefer  func(*spillback, *task) bool
	decideRetention func(*reconstructor, *task)
	answerHolds     func(*holdRenewer, *session, *mobulav1.Query, *mobulav1.Reply)
	onNamed         func(*remoteObjects, *link, *ownership.Object, bool)
	onReleased      func(*lenderTable, *ownership.Object)
	leaveDraining   func(*holdRenewer, *link)
	acceptOutcome   func(*remoteObjects, *session, *mobulav1.Result) error
	keepHolds       func(*holdKeeper, *session)
	searchCopy      func(*copyFinder, *ownership.Object, *ownership.Value, copySources, func()) bool
	persistActor    func(*durableActors, *actor)
	sendResult      func(*remoteObjects, *session, *ownership.Object, uint64)
	repeatStream    func(*reconstructor, *task)
	dropRecords     func(*lineageRecords, *job, id.Object)
	addRoute        func(*callRouter, *job, id.Actor, *ownership.Object, string) *route
	lendToMoved     func(*driverMover, *session, []byte, *mobulav1.Reply)
	recordTask      func(*lineageRecords, *task)
	handOver        func(*ownerTransfers, *job)
	removeRoute     func(*callRouter, *route)
	endRoutes       func(*callRouter, *job)
	prepareLink     func(*sessionServer, *link, *mobulav1.Hello) (*os.File, error)
	copyProgram     func(*sessionServer, *link, *programNeededError) error
	askForActor     func(*actorResolver, context.Context, *session, id.Node, *mobulav1.GetActor, *mobulav1.Reply) error
	recordKill      func(*killRecords, id.Actor)
	checkKill       func(*killRecords, id.Actor, func(bool))
	returnTask      func(*remoteObjects, *link, *task, *ownership.Object, []byte) bool
	returnUnlinked  func(holdMover, *link, *task, *ownership.Object, []byte) bool
	returnCall      func(*remoteObjects, *link, *task, *ownership.Object, []byte) bool
	storeDurable    func(*durableActors, *actor)
	releaseSpec     func(*specKeeper, *actor)
	repeatAtCreator func(*reconstructor, *link, *actor, []*task)
	searchRoute     func(*callRouter, *route)
	moveHold        func(*adopter, *session, id.Object)
	findGroup       func(*groupDirectory, *template, [16]byte) (*placementGroup, bool)
	routeInGroup    func(*groupDirectory, *template, *scheduler.Spec, *placementGroup, int) *mobulav1.ErrorValue
	removeGroup     func(*groupDirectory, [16]byte)
	orphanGroup     func(*groupPlanner, *placementGroup)
	publishGroup    func(*groupPlanner, *placementGroup)
	groupInUse      func(*orphanedGroups, *placementGroup) bool
	answerGroup     func(*groupPlanner, *mobulav1.GroupAnswer)
	queryGroups     func(*groupDirectory, *session, *mobulav1.Query, *mobulav1.Reply) bool
}

// allPeeringMethods returns those methods.
func allPeeringMethods() peeringMethods {
	return peeringMethods{
		openRemoteJob:   (*sessionServer).openRemoteJob,
		linkWelcomed:    (*sessionServer).onLinkWelcomed,
		openLink:        (*peerLinks).startDial,
		pull:            (*remoteObjects).pullRemote,
		forgetLocation:  (*locationTracker).forgetTracked,
		cacheValue:      (*remoteObjects).cacheValue,
		recordRetry:     (*lineageRecords).onRetry,
		recordRepeat:    (*lineageRecords).recordRepeat,
		revokeRecord:    (*lineageRecords).revokeRecord,
		connectAll:      (*spillback).connectAll,
		claimActor:      actorClaimer.claim,
		replaceOrphan:   (*nameReclaimer).replaceElsewhere,
		sendDeaths:      (*remoteActors).sendQueuedNotices,
		prepareDrain:    (*durableActors).prepareDrain,
		forward:         (*spillback).forward,
		forwardExcess:   (*spillback).forwardExcess,
		forwardOrDefer:  (*spillback).forwardOrDefer,
		decideRetention: (*reconstructor).decideRetention,
		answerHolds:     (*holdRenewer).onQuery,
		onNamed:         (*remoteObjects).holdIfKept,
		onReleased:      (*lenderTable).onReleased,
		leaveDraining:   (*holdRenewer).onPeerDraining,
		acceptOutcome:   (*remoteObjects).acceptOutcome,
		keepHolds:       (*holdKeeper).linkEnded,
		searchCopy:      (*copyFinder).search,
		persistActor:    (*durableActors).persistNow,
		sendResult:      (*remoteObjects).sendResultNow,
		repeatStream:    (*reconstructor).repeatForAwaitedItems,
		dropRecords:     (*lineageRecords).objectFreed,
		addRoute:        (*callRouter).add,
		lendToMoved:     (*driverMover).onAdopt,
		recordTask:      (*lineageRecords).recordTask,
		handOver:        (*ownerTransfers).handOver,
		removeRoute:     (*callRouter).remove,
		endRoutes:       (*callRouter).endJob,
		prepareLink:     (*sessionServer).prepareLink,
		copyProgram:     (*sessionServer).copyProgram,
		askForActor:     (*actorResolver).askNodeForActor,
		recordKill:      (*killRecords).record,
		checkKill:       (*killRecords).check,
		returnTask:      (*remoteObjects).returnFunctionResult,
		returnUnlinked:  holdMover.askOwnerInstead,
		returnCall:      (*remoteObjects).returnCallResult,
		storeDurable:    (*durableActors).store,
		releaseSpec:     (*specKeeper).releaseIfUnused,
		repeatAtCreator: (*reconstructor).repeatAtCreator,
		searchRoute:     (*callRouter).runSearch,
		moveHold:        (*adopter).moveHold,
		findGroup:       (*groupDirectory).lookUp,
		routeInGroup:    (*groupDirectory).chooseNodes,
		removeGroup:     (*groupDirectory).recordRemoval,
		orphanGroup:     (*groupPlanner).noteOrphaned,
		publishGroup:    (*groupPlanner).publish,
		groupInUse:      (*orphanedGroups).usedElsewhere,
		answerGroup:     (*groupPlanner).onAnswer,
		queryGroups:     (*groupDirectory).handleQuery,
	}
}
