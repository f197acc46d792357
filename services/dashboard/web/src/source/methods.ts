import type * as servers from "../gen/mobula/servers/v1/servers_pb";
import type * as activity from "../gen/mobula/v1/activity_pb";
import type * as inspect from "../gen/mobula/v1/inspect_pb";
import type * as state from "../gen/mobula/v1/state_pb";

/** The RPCs that the pages call, each with the JSON of its request and of its response. */
interface Methods {
  GetProgress: [activity.GetProgressRequestJson, activity.GetProgressResponseJson];
  GetWaiting: [activity.GetWaitingRequestJson, activity.GetWaitingResponseJson];
  GetTaskStream: [activity.GetTaskStreamRequestJson, activity.GetTaskStreamResponseJson];
  GetTask: [activity.GetTaskRequestJson, activity.GetTaskResponseJson];
  GetUsage: [activity.GetUsageRequestJson, activity.GetUsageResponseJson];
  SearchLogs: [inspect.SearchLogsRequestJson, inspect.SearchLogsResponseJson];
  SummarizeMemory: [inspect.SummarizeMemoryRequestJson, inspect.SummarizeMemoryResponseJson];
  SampleStacks: [inspect.SampleStacksRequestJson, inspect.SampleStacksResponseJson];
  ListLibraries: [inspect.ListLibrariesRequestJson, inspect.ListLibrariesResponseJson];
  Stop: [inspect.StopRequestJson, inspect.StopResponseJson];
  GetClock: [state.GetClockRequestJson, state.GetClockResponseJson];
  ListTasks: [state.ListTasksRequestJson, state.ListTasksResponseJson];
  ListActors: [state.ListActorsRequestJson, state.ListActorsResponseJson];
  ListObjects: [state.ListObjectsRequestJson, state.ListObjectsResponseJson];
  ListNodes: [state.ListNodesRequestJson, state.ListNodesResponseJson];
  ListJobs: [state.ListJobsRequestJson, state.ListJobsResponseJson];
  ListWorkers: [state.ListWorkersRequestJson, state.ListWorkersResponseJson];
  ListPlacementGroups: [state.ListPlacementGroupsRequestJson, state.ListPlacementGroupsResponseJson];
  ListEvents: [state.ListEventsRequestJson, state.ListEventsResponseJson];
  ListLogs: [state.ListLogsRequestJson, state.ListLogsResponseJson];
  ReadLog: [state.ReadLogRequestJson, state.ReadLogResponseJson];
  Explain: [state.ExplainRequestJson, state.ExplainResponseJson];
  Drain: [state.DrainRequestJson, state.DrainResponseJson];
  ListServers: [servers.ListServersRequestJson, servers.ListServersResponseJson];
}

export type Method = keyof Methods;
export type Request<M extends Method> = Methods[M][0];
export type Response<M extends Method> = Methods[M][1];

/** Spread into a request, this asks all nodes. */
export const CLUSTER = { scope: "SCOPE_CLUSTER" } as const;
