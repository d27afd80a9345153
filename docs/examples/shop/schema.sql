CREATE TABLE orders (
  id uuid PRIMARY KEY,
  customer text NOT NULL,
  cents integer NOT NULL CHECK (cents > 0),
  status text NOT NULL DEFAULT 'placed'
);

CREATE TABLE outbox (
  position bigserial PRIMARY KEY,
  id uuid NOT NULL DEFAULT gen_random_uuid(),
  topic text NOT NULL,
  record json NOT NULL
);

CREATE FUNCTION publish_order() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
  INSERT INTO outbox (topic, record) VALUES ('shop.orders',
    json_build_object('key', NEW.id, 'value', NEW, 'tags', ARRAY['customer-' || NEW.customer, NEW.status]));
  IF TG_OP = 'INSERT' THEN
    INSERT INTO outbox (topic, record) VALUES ('shop.payments',
      json_build_object('value', NEW, 'headers', json_build_object('job-id', NEW.id)));
  END IF;
  RETURN NULL;
END $$;

CREATE TRIGGER publish AFTER INSERT OR UPDATE ON orders FOR EACH ROW EXECUTE FUNCTION publish_order();
