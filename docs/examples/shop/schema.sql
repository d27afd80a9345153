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
  IF TG_OP = 'DELETE' THEN
    INSERT INTO outbox (topic, record) VALUES ('shop.orders',
      json_build_object('key', OLD.id, 'tombstone', true, 'tags', ARRAY['customer-' || OLD.customer]));
    RETURN NULL;
  END IF;
  INSERT INTO outbox (topic, record) VALUES ('shop.orders',
    json_build_object('key', NEW.id, 'value', NEW, 'tags', ARRAY['customer-' || NEW.customer]));
  IF TG_OP = 'INSERT' THEN
    INSERT INTO outbox (topic, record) VALUES ('shop.payments',
      json_build_object('value', NEW, 'headers', json_build_object('job-id', NEW.id)));
  END IF;
  -- Ship when the order becomes paid, not whenever a paid order changes.
  IF NEW.status = 'paid' AND OLD.status IS DISTINCT FROM 'paid' THEN
    INSERT INTO outbox (topic, record) VALUES ('shop.shipments', json_build_object('value', NEW));
  END IF;
  RETURN NULL;
END $$;

CREATE TRIGGER publish AFTER INSERT OR UPDATE OR DELETE ON orders FOR EACH ROW EXECUTE FUNCTION publish_order();
