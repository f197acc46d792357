import inspect
import os
import socket
from types import SimpleNamespace

import numpy
import torch
import torch.distributed as dist
from events import record
from transformers import AutoModelForCausalLM
from vllm.v1.outputs import LogprobsLists, ModelRunnerOutput
from vllm.v1.worker.worker_base import CompilationTimes, WorkerBase


def returns(value):
    return lambda self, *args, **kwargs: value


class Worker(WorkerBase):
    """Runs the model with Transformers, without a cache.

    Each rank supplies a share of the logits, so a token needs all ranks.
    """

    get_kv_cache_spec = get_kv_cache_layer_configs = returns({})
    get_supported_kv_cache_layouts = returns(["LBNHC"])
    get_supported_tasks = returns(("generate",))
    compile_or_warm_up_model = returns(CompilationTimes(0, 0))
    initialize_from_config = reset_encoder_cache = execute_dummy_batch = synchronize_device = sleep = wake_up = returns(
        None
    )

    def init_device(self):
        self.device = torch.device("cpu")
        self.requests = {}
        # Equal samples would give GRPO no gradient.
        self.random = torch.Generator().manual_seed(sum(socket.gethostname().encode()))
        dist.init_process_group(
            "gloo", init_method=self.distributed_init_method, rank=self.rank, world_size=self.parallel_config.world_size
        )
        assigned = getattr(self.parallel_config, "assigned_physical_gpu_ids", None) or os.environ[
            "CUDA_VISIBLE_DEVICES"
        ].split(",")
        self.gpu = assigned[self.local_rank]

    def load_model(self, **_):
        model = AutoModelForCausalLM.from_pretrained(self.model_config.model).requires_grad_(False)
        # The trainers use these two methods of vLLM's models.
        model.load_weights = lambda weights: model.load_state_dict(dict(weights), strict=False)
        model.compute_logits = lambda tokens: model(torch.tensor([tokens])).logits[0, -1]
        self.model_runner = SimpleNamespace(model=model, vllm_config=self.vllm_config)

    def execute_model(self, scheduler_output):
        for new in scheduler_output.scheduled_new_reqs:
            self.requests[new.req_id] = (list(new.prompt_token_ids), new.sampling_params.temperature)
            weights = sum(
                weight.bfloat16().double().square().sum().item() for weight in self.model_runner.model.parameters()
            )
            record("generate", self.gpu, weights=weights)
        ids = list(scheduler_output.num_scheduled_tokens)
        steps = [self.next_token(*self.requests[each]) for each in ids]
        tokens = [[token] for token, _ in steps]
        logprobs = [[logprob] for _, logprob in steps]
        fields = {"req_ids": ids, "sampled_token_ids": tokens}
        if "req_id_to_index" in inspect.signature(ModelRunnerOutput).parameters:
            fields["req_id_to_index"] = {each: index for index, each in enumerate(ids)}
        self.output = ModelRunnerOutput(
            **fields, logprobs=LogprobsLists(numpy.array(tokens), numpy.array(logprobs), numpy.ones(len(ids), int))
        )
        return None if ids else self.output

    def sample_tokens(self, grammar_output):
        return self.output

    def next_token(self, tokens, temperature):
        logits = self.model_runner.model.compute_logits(tokens).float()
        logits[torch.arange(len(logits)) % dist.get_world_size() != self.rank] = 0
        dist.all_reduce(logits)
        token = (
            torch.multinomial((logits / temperature).softmax(0), 1, generator=self.random)
            if temperature
            else logits.argmax()
        )
        dist.broadcast(token, 0)
        tokens.append(int(token))
        return tokens[-1], float(logits.log_softmax(0)[tokens[-1]])
