echo "the report of $STAGE is ready"
