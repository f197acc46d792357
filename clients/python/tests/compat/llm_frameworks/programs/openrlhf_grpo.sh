# Two steps of GRPO. Each GPU has a rank of the policy and a rank of the vLLM engine, and the weights travel through ray.util.collective.
python -m openrlhf.cli.train_ppo_ray --algo.advantage.estimator group_norm --algo.kl.init_coef 0 \
  --actor.model_name_or_path "$PWD/model" --actor.num_nodes 2 --actor.num_gpus_per_node 1 --actor.adam.lr 0.01 --actor.lr_warmup_ratio 0 \
  --vllm.num_engines 1 --vllm.tensor_parallel_size 2 --vllm.enforce_eager --vllm.sync_with_ray --vllm.sync_backend gloo \
  --data.prompt_dataset "$PWD/prompts.jsonl" --data.input_key prompt --data.apply_chat_template --data.max_len 32 \
  --rollout.batch_size 4 --rollout.n_samples_per_prompt 2 --rollout.max_new_tokens 8 --reward.remote_url "$PROGRAMS/rewards.py" \
  --train.colocate_all --train.batch_size 8 --train.micro_batch_size 4 --ds.attn_implementation eager --ckpt.output_dir "$PWD/trained"
test -s trained/model.safetensors
